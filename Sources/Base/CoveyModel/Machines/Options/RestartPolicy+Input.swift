extension RestartPolicy {
    /// Parses a policy in any letter case, including Docker's `no` and `unless-stopped`.
    package init?(input: String) {
        let text = input.lowercased()
        // `always` never restarts a VM that a user stopped.
        self.init(["no": "never", "unless-stopped": "always"][text] ?? text)
    }
}
