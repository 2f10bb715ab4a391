// SPDX-License-Identifier: Apache-2.0
// Threads that share data rightly (`probe locked`) or wrongly (`probe bare`, `probe two-locks`). It shows that the
// sanitizer tells these apart.
import Glibc
import Synchronization

final class SharedCount: @unchecked Sendable {  // wrongly so for `count`, on purpose
    let list = Mutex<[Int]>([])
    let other = Mutex<[Int]>([])
    var count = 0
    let mode = CommandLine.arguments.last

    func work(_ thread: Int) {
        for turn in 0..<300 {
            switch mode {
            case "bare": count += 1
            case "two-locks" where thread % 2 == 0: other.withLock { add(turn, to: &$0) }
            default: list.withLock { add(turn, to: &$0) }
            }
        }
    }

    private func add(_ turn: Int, to list: inout [Int]) {
        list.append(turn)
        count += 1
        // Makes the other threads wait for the lock.
        if turn % 50 == 0 { usleep(200) }
    }
}

@main
enum RaceProbe {
    static let shared = SharedCount()

    static func main() {
        let threads = (0..<4).map { number in
            var thread = pthread_t()
            pthread_create(
                &thread, nil,
                { number in
                    RaceProbe.shared.work(Int(bitPattern: number))
                    return nil
                }, UnsafeMutableRawPointer(bitPattern: number))
            return thread
        }
        for thread in threads { pthread_join(thread, nil) }
    }
}
