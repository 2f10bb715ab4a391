// SPDX-License-Identifier: Apache-2.0
import Controllers
import Store

/// Keeps an alarm raised while a secret that a removed node knew is still in use. The alarms follow from the cluster's
/// state, so all nodes have them, after a restart too.
struct ExposedSecretsController: NodeService {
    let replica: Replica

    var controllers: [Controller] {
        [
            Controller("exposed-secrets", on: [.clusterChanged, .topologyChanged], search).with(
                cooldown: .fixed(.milliseconds(200)))
        ]
    }

    private func search(_: inout Pass) {
        guard replica.withState({ !$0.removed.isEmpty }) else { return }
        let secrets = NodeSecrets(replica.state)
        replica.alarms.set(.removedAuthority, secrets.authorityAlarm)
        replica.alarms.set(.removedPasswords, secrets.passwordAlarm)
    }
}
