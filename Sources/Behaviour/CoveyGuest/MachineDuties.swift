package import CoveyGuestProtocol
package import CoveyModel
internal import Glibc

/// What the agent does to the machine that it runs in; tests run without one.
package protocol MachineDuties: AnyObject {
    /// Sets host name, clock, network; and hands PID 1 over for an image's init. Returns whether programs must have
    /// their OOM score reset. Errors: what failed.
    func configure(_ configuration: GuestConfiguration) throws(CoveyError) -> Bool
    /// Whether the init that PID 1 was handed to will say when it is ready.
    var initSpeaks: Bool { get }
    /// The CAs that programs get beside the image's.
    var trust: GuestTrust? { get }
    /// Sets the wall clock.
    func setClock(_ time: Timestamp) throws(CoveyError)
    /// Corrects the wall clock gradually. Returns false if it is too far off, and must be set.
    func slewClock(to time: Timestamp) -> Bool
    /// Keeps everything but the agent from running; idempotent. Errors: ``ErrorCode/deadline``, and then all goes on.
    func hold() throws(CoveyError)
    /// Makes what is random anew, with at most 64 bytes that nobody else has.
    func reseed(_ seed: [UInt8])
    /// Takes on what a copy is told of itself, while everything is held; a repeat does the same again. Errors: what failed;
    /// nothing may be let go then.
    func become(_ copy: GuestCopy) throws(CoveyError)
    /// Changes the host name of a VM that has become this copy under another one.
    func rename(as copy: GuestCopy) throws(CoveyError)
    /// Lets everything go on; idempotent. `sharesMemory` is ``GuestGoingOn/sharesMemory``.
    func letGo(sharesMemory: Bool)
    /// Changes the network, and the host name where one is given. Errors: what failed.
    func setNetwork(_ network: GuestNetwork, hostname: String?) throws(CoveyError)
    /// Installs the files and certificates of secrets. Errors: what failed.
    func setSecrets(_ secrets: GuestSecrets) throws(CoveyError)
    /// Asks the image's init to shut down. Returns true if there is none to ask, and the agent must do it.
    func beginShutdown(_ how: GuestShutdown) -> Bool
    /// Writes all cached data to the disks in the background, and then calls `done`.
    func flush(then done: @escaping () -> Void)
    /// Sends a signal to every other process, if the agent is the init.
    func signalAll(_ signal: Int32)
    /// Whether the agent is the init and other processes exist.
    var hasProcesses: Bool { get }
    /// Kills all processes, flushes the disks and ends the machine.
    func end(_ how: GuestShutdown)
}

/// Writes a line to the console.
func agentLog(_ message: String) {
    let line = Array("covey-guest: \(message)\n".utf8)
    // PID 1's standard error may be the command's log.
    let console = getpid() == 1 ? open("/dev/console", O_WRONLY | O_NOCTTY | O_CLOEXEC) : -1
    _ = line.withUnsafeBytes { write(console >= 0 ? console : 2, $0.baseAddress, $0.count) }
    if console >= 0 { close(console) }
}
