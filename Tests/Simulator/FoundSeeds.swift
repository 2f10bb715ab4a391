// SPDX-License-Identifier: Apache-2.0

extension Simulator {
    /// The first life that shows each bug. A change of the simulation may show it in another one: then it is searched for, which
    /// takes minutes, and the seed belongs here.
    static let foundSeeds: [String: UInt64] = [
        "acknowledgesBeforeWriting": 1,
        "beginsEmpty": 351,
        "commitsPastMatch": 5,
        "countsItselfWhenRemoved": 1,
        "countsPreVotes": 55,
        "forgetsOldMajority": 2,
        "journalKeepsAge": 2,
        "keepsMatchAfterRestore": 193,
        "leaksInflight": 1,
        "mistakesOldWrites": 795,
        "neverCompares": 2,
        "neverEndsTransfer": 10,
        "neverSendsSnapshot": 1,
        "newsIsIgnored": 1,
        "portsRestNot": 8,
        "portsTwice": 1,
        "readsBeforeFirstCommit": 6,
        "readsWithoutAsking": 326,
        "staysJoint": 2,
        "truncatesWhatAgrees": 7,
        "votesAfterRestore": 8,
        "votesBeforeWriting": 384,
        "votesForShorterLogs": 2,
    ]
}
