internal import CoveyModel

extension VirtualMachine {
    /// Where a workspace's commands start: the `--workdir` that it was opened with, else its checkout.
    ///
    /// The VM's own working directory cannot say it. That also moves the image's command, and a snapshot fixes it.
    var workspaceDirectory: String? {
        let prefix: String = PurposeLabel.workspacePrefix
        let path: String? = metadata.labels[prefix + "workdir"] ?? metadata.labels[prefix + "path"]
        return path?.hasPrefix("/") == true ? path : nil
    }
}
