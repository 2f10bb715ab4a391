// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import Topology

extension TraceAnswer {
    static let schema: Schema = {
        let properties: [Schema.Property] = [
            .init("host", .string(), required: true, "The host that ran the simulation."),
            .init("revision", .integer(), required: true, "The revision that the host has applied."),
            .init("steps", Schema(of: [[String]].self), required: true, "Stage, object and text of each step."),
            .init("verdict", .string(), required: true, "`forward`, `drop: REASON` and others, as text."),
            .init(
                "match", Schema(of: [[String]].self), required: true, "The fields that were read, with their values."),
            .init("flow", .string(), required: true, "A description of the matching datapath flow."),
            .init("egress", Schema(of: [String].self), required: true, "The packet's destination hosts."),
            .init(
                "detours", Schema(of: [TraceDetour].self), required: true, "Packets that return from service functions."
            ),
            .init(
                "denial", Schema(of: TraceDenial.self), "Where a new rule would allow the packet, and its fields there."
            ),
            .init("origins", Schema(of: [String].self), "The origin of each step's object, or an empty string."),
            .init("summary", Schema(of: [[String]].self), "Topic and text of what Services and policies decided."),
        ]
        return .object(
            properties + [
                .init(
                    "next", .array(.object(properties + [.init("next", .array(.any), "Empty.")])), required: true,
                    "The traces of the packets in `detours`.")
            ])
    }()

    /// Stands for a caller who sees all tenants. No tenant can have this name.
    static let operatorViewer = "*"

    /// The steps until the packet first leaves a tenant, or another tenant is named.
    func limited(to tenant: String?) -> TraceAnswer {
        guard let tenant else { return self }
        // Splits at everything that a path can't contain, so that the result doesn't depend on a step's wording.
        func namesForeignPort(_ text: String) -> Bool {
            text.split { !$0.isLetter && !$0.isNumber && !"-_./".contains($0) }
                .compactMap { PortPath($0) }.contains { $0.device.tenant != tenant }
        }
        // An operator's mirrors are no business of the tenant.
        var own = steps.filter { $0.stage != "mirror" }
        var answer = self
        answer.steps = own
        guard
            let end = own.firstIndex(where: {
                !$0.object.hasPrefix(tenant + "/") || namesForeignPort($0.text)
            })
        else { return answer }
        own.removeSubrange(end...)
        if own.last?.stage == "arp" { own.removeLast() }
        return TraceAnswer(
            host: host, revision: revision, steps: own, verdict: TraceVerdict.leftTenant.description, match: [],
            flow: "not shown",
            egress: [], detours: [])
    }
}

extension TraceAnswer {
    /// Adds the packet's way from a published port on. That part decides the verdict.
    mutating func append(_ rest: TraceAnswer) {
        if origins != nil || rest.origins != nil {
            origins = (origins ?? steps.map { _ in "" }) + (rest.origins ?? rest.steps.map { _ in "" })
            summary = (summary ?? []) + (rest.summary ?? [])
        }
        steps += rest.steps
        detours += rest.detours
        (verdict, egress, denial) = (rest.verdict, rest.egress, rest.denial)
    }
}
