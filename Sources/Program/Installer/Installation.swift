// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Wire

/// Selvage on a host without a package: installs, upgrades and removes its files and its service.
package struct Installation {
    package typealias Completions = (bash: String, zsh: String, fish: String)

    private(set) var prefix = "/usr/local"
    let completions: Completions
    let initSystem: InitSystem
    /// Where systemd and Docker find a vendor's files: `/etc` on hosts with a read-only `/usr`.
    let vendorDirectory: String
    private let tree: FileTree
    private let managesService: Bool

    /// Each exits with status 0 if a package owns the path that follows.
    private static let ownerQueries = [
        ["dpkg-query", "-S"], ["rpm", "-qf"], ["apk", "info", "-W"], ["pacman", "-Qo"],
    ]

    /// - Parameters:
    ///   - prefix: `nil`: that of the existing installation.
    ///   - root: a staging directory, or empty.
    package init(prefix: String?, root: String, filesOnly: Bool, completions: Completions) throws {
        let isHost = root.isEmpty || (try? realPath(root)) == "/"
        if isHost, geteuid() != 0 { throw Explanation("this command needs root", "run it with sudo") }
        self.completions = completions
        tree = FileTree(root: isHost ? "" : root)
        initSystem = isHost ? .ofHost : .systemd
        let isReadOnly = isHost && access("/usr/lib", W_OK) < 0 && errno == EROFS
        let earlier = ["/usr/lib", "/etc"].first { [tree] in tree.exists($0 + InstalledFile.dockerPlugin) }
        vendorDirectory = earlier ?? (isReadOnly ? "/etc" : "/usr/lib")
        managesService = isHost && !filesOnly && initSystem.isRunning
        if let prefix {
            // The prefix is pasted into the service's command line.
            guard prefix.hasPrefix("/"), !prefix.contains("/.."),
                prefix.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "/._+-".contains($0)) })
            else {
                throw Explanation("--prefix can't be used", "give an absolute path of letters, digits and . _ + -")
            }
            self.prefix = prefix.split(separator: "/").map { "/" + $0 }.joined()
        } else if let servicePrefix, !isPackaged(serviceFile) {
            self.prefix = servicePrefix
        }
    }

    var isStaged: Bool { !tree.root.isEmpty }
    var program: String { "\(prefix)/bin/selvage" }
    var serviceFile: String {
        initSystem == .systemd ? "\(vendorDirectory)/systemd/system/selvage.service" : "/etc/init.d/selvage"
    }

    private var servicePrefix: String? {
        Files.text(of: tree.root + serviceFile, limit: 1 << 16).flatMap(InitSystem.prefix)
    }

    /// False for a node whose binary has been replaced since its start.
    private var isProgramRunning: Bool {
        guard let path = try? realPath(program) else { return false }
        return RunningProcess.all.contains {
            $0.command.dropFirst().first == "node" && $0.shares("net") && targetOfLink("/proc/\($0.pid)/exe") == path
        }
    }

    private func isPackaged(_ path: String) -> Bool {
        !isStaged && tree.exists(path) && Self.ownerQueries.contains { SystemProgram.succeeds($0 + [path]) }
    }

    package func install(version: String, isDryRun: Bool, report: (String) -> Void) throws {
        if let owned = [program, serviceFile, "/usr/bin/selvage"].first(where: isPackaged) {
            throw Explanation(
                "\(owned) belongs to a package", "upgrade that package, or remove it first; nothing was changed")
        }
        let earlierPrefix = servicePrefix
        let all = InstalledFile.all(for: self)
        for file in all.filter(tree.isForeign) { report("skipped \(tree.root + file.path): it is another program") }
        let files = all.filter {
            $0.isConfiguration
                ? !tree.exists($0.path) : !tree.isCurrent($0) && !tree.isForeign($0) && !isPackaged($0.path)
        }
        let isOutdated = files.contains { [program, serviceFile].contains($0.path) } || !isProgramRunning
        let restarts = managesService && isOutdated && initSystem.isServiceActive
        if files.isEmpty, !restarts { return report("selvage \(version) is already installed in \(prefix)") }
        if !isDryRun { try tree.write(files) }
        for file in files { report("\(isDryRun ? "would write" : "wrote") \(tree.root + file.path)") }
        if isDryRun { return restarts ? report("would restart the service") : () }
        if managesService { try initSystem.reload() }
        if restarts { try initSystem.restartService() }
        // Only systemd waits until the node runs.
        if restarts, initSystem == .systemd, !isProgramRunning {
            throw Explanation(
                "the files are installed, but the service doesn't run \(program)",
                "correct its ExecStart: see systemctl cat selvage")
        }
        report("selvage \(version) is installed" + (restarts ? ", and the service was restarted" : ""))
        if let earlierPrefix, !tree.areSame(earlierPrefix, prefix) {
            report("To remove the earlier installation: selvage uninstall --prefix \(earlierPrefix)")
        }
        guard !isStaged else { return }
        if SystemProgram.path("nft") == nil { report("Egress and published ports also need the package nftables.") }
        if earlierPrefix == nil {
            report("Next, on a new node: selvage cluster init, or selvage cluster join TOKEN")
            report(
                "Then: "
                    + (initSystem.isRunning ? initSystem.startCommand : "run selvage node under your service manager"))
        }
    }

    /// - Parameter dismantle: removes what the stopped node has left in the kernel. It gets the node's options.
    package func uninstall(isDryRun: Bool, report: (String) -> Void, dismantle: ([String]) throws -> Void) throws {
        // A package, or an installation with another prefix, may have taken over the files outside the prefix.
        let ownsService = !isPackaged(serviceFile) && tree.areSame(servicePrefix ?? prefix, prefix)
        let found = InstalledFile.all(for: self).filter {
            tree.exists($0.path) && (ownsService || !$0.isShared) && !tree.isForeign($0) && !isPackaged($0.path)
        }
        let files = found.filter { !$0.isConfiguration || tree.isCurrent($0) }
        if files.isEmpty {
            if isPackaged(serviceFile) {
                throw Explanation("Selvage was installed as a package", "remove it with the package manager")
            }
            return report("selvage isn't installed in \(prefix)")
        }
        if managesService, ownsService, tree.exists(serviceFile) {
            if !isDryRun {
                try initSystem.disableService()
                try dismantle(nodeOptions)
            }
            report(isDryRun ? "would stop the service, and disconnect this host's workloads" : "stopped the service")
        }
        // The program goes last, so that an interrupted run can be repeated.
        for file in files.reversed() {
            if !isDryRun { try tree.remove(file) }
            report("\(isDryRun ? "would remove" : "removed") \(tree.root + file.path)")
        }
        if managesService, !isDryRun { try initSystem.reload() }
        if found.count > files.count { report("\(InstalledFile.options) was kept because it was edited") }
        if ownsService, !isStaged {
            report(
                """
                The node's data was kept, and a voter still counts toward the quorum until selvage cluster remove \
                removes it.
                """
            )
        }
    }

    private var nodeOptions: [String] {
        let lines = (Files.text(of: InstalledFile.options, limit: 1 << 16) ?? "").split(whereSeparator: \.isNewline)
        let value = lines.last { $0.hasPrefix("OPTIONS=") }?.dropFirst("OPTIONS=".count) ?? ""
        return value.filter { $0 != "\"" && $0 != "'" }.split(whereSeparator: \.isWhitespace).map(String.init)
    }
}
