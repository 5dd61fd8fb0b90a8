internal import CoveySystem

extension EventLoop {
    /// A closure that runs `body` the first time it is called, or after `limit`.
    func once(after limit: Duration, _ body: @escaping () -> Void) -> () -> Void {
        var done = false
        let once = {
            if done { return }
            done = true
            body()
        }
        after(limit, once)
        return once
    }
}
