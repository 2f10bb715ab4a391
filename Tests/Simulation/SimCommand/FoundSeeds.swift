// SPDX-License-Identifier: Apache-2.0

extension SimCommand {
    /// The first life that shows each bug. A change of the simulation may show it in another one: then it is searched for, which
    /// takes minutes, and the seed belongs here.
    static let foundSeeds: [String: UInt64] = [
        "acknowledgesBeforeWriting": 1,
        "beginsEmpty": 388,
        "commitsPastMatch": 5,
        "countsItselfWhenRemoved": 1,
        "countsPreVotes": 55,
        "duplicatesIgnored": 1,
        "endingsIgnored": 5,
        "evictsKeyInUse": 4,
        "forgetsOldMajority": 4,
        "ignoresDeadTunnel": 1,
        "ignoresPeerStart": 13,
        "journalKeepsAge": 2,
        "keepsMatchAfterRestore": 193,
        "leaksInflight": 1,
        "mistakesOldWrites": 87,
        "entryHostsConfused": 1,
        "neverCompares": 1,
        "neverEndsTransfer": 4,
        "neverSendsSnapshot": 1,
        "neverSweeps": 1,
        "newsIsIgnored": 1,
        "portsRestNot": 8,
        "portsTwice": 4,
        "readsBeforeFirstCommit": 6,
        "readsWithoutAsking": 4225,
        "retiresAtOnce": 2,
        "retiresByAge": 1,
        "staysJoint": 2,
        "stopsWithoutSweep": 11,
        "takesAnyAnswer": 1,
        "truncatesWhatAgrees": 7,
        "trustsSuccessor": 1,
        "votesAfterRestore": 178,
        "votesBeforeWriting": 384,
        "votesForShorterLogs": 5,
    ]
}
