// SPDX-License-Identifier: Apache-2.0
import Datapath
import Glibc
import Linux
import TestSupport
import Testing
import Wire

/// What meters let through, of every engine.
extension ConformanceTests {
    @Test(arguments: Engines.all)
    func `a meter lets its rate and burst through, and no more, and what follows it is done all the same`(
        _ kind: DatapathKind
    ) throws {
        try Bench.run(kind) { bench in
            let (rate, burst) = (UInt32(800), UInt32(100_000))
            let meter = MeterNumber(7)
            try bench.datapath.setMeter(meter, MeterSpecification(kilobits: rate, burst: burst))
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType],
                    [.metered(meter, [.output(bench.numbers[1])]), .output(bench.numbers[2])]))
            func sent(_ place: Int) throws -> UInt64 {
                try bench.datapath.ports().first { $0.number == bench.numbers[place] }?.sentBytes ?? 0
            }
            /// Idles, and then offers several bursts. Returns the bytes that passed the meter.
            func offer(afterMilliseconds idle: UInt32 = 0) throws -> Double {
                let before = (metered: try sent(1), free: try sent(2))
                usleep(idle * 1000)
                try wait("the unmetered copies") {
                    for _ in 0..<8 { try bench.send(udp(size: 1000), into: 0) }
                    return try sent(2) - before.free >= 4 * burst
                }
                return Double(try sent(1) - before.metered)
            }
            // Delays can't break these bounds: the lower ones count only idle time, and the upper one all elapsed time.
            let bytesPerSecond = Double(rate) * 125
            let began = monotonicNanoseconds()
            let (first, refilled) = (try offer(), try offer(afterMilliseconds: 500))
            let seconds = Double(monotonicNanoseconds() - began) / 1e9
            #expect(first > 0.95 * Double(burst))
            #expect(refilled > 0.95 * 0.5 * bytesPerSecond)
            #expect(first + refilled < 1.05 * (Double(burst) + bytesPerSecond * seconds))

            try bench.datapath.setMeter(meter, MeterSpecification(kilobits: 4 * rate, burst: burst))
            _ = try offer()
            #expect(try offer(afterMilliseconds: 200) > 0.95 * 0.2 * 4 * bytesPerSecond)

            // A missing meter passes everything.
            try bench.datapath.removeMeter(meter)
            try bench.datapath.removeMeter(meter)
            #expect(try offer() > 3 * Double(burst))
        }
    }

    @Test(arguments: Engines.all)
    func `a meter ahead of everything stops everything`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            let meter = MeterNumber(3)
            try bench.datapath.setMeter(meter, MeterSpecification(kilobits: 1, burst: 0))
            bench.install(
                flow(
                    udp(), at: bench.numbers[0], [.etherType],
                    [
                        .checkLength(
                            limit: 1400, tooLong: [.userspace(cookie: 5)],
                            fits: [.metered(meter, [.output(bench.numbers[1]), .output(bench.numbers[2])])])
                    ]))
            // The kernel itself says this and that by an interface, which counts as sent.
            let most = UInt64(MeterSpecification.shortestBurst) / 1042
            func sent() throws -> [UInt64] {
                let ports = try bench.datapath.ports()
                return [1, 2].map { place in ports.first { $0.number == bench.numbers[place] }?.sentPackets ?? 0 }
            }
            let before = try sent()
            for _ in 0..<200 { try bench.send(udp(size: 1000), into: 0) }
            try wait("the bucket to be empty") { try sent().allSatisfy { $0 >= most } }
            usleep(100_000)
            let passed = zip(try sent(), before).map { $0 - $1 }
            #expect(passed.allSatisfy { (most...most + 20).contains($0) }, "\(passed) of 200, \(most) were to pass")
        }
    }
}
