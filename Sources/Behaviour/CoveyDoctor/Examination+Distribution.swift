internal import CoveyModel

extension Examination {
    /// Whether the host's distribution is supported; empty if it does not identify itself. Source: os-release(5).
    var distribution: [Finding] {
        guard let text = host.text("/etc/os-release") else { return [] }
        func field(_ name: String) -> String {
            let line = text.split(separator: "\n").first { $0.hasPrefix("\(name)=") } ?? ""
            return String(line.dropFirst(name.count + 1)).filter { $0 != "\"" && $0 != "'" }
        }
        let (check, id, name) = ("host.distribution", field("ID"), field("PRETTY_NAME"))
        let major = Int(field("VERSION_ID").prefix { $0 != "." })
        if let major, let oldest = ["debian": 12, "ubuntu": 24][id], major < oldest {
            return [
                Finding(
                    check, .failure, "\(name) is too old", remedy: "use Debian 12 or 13, or Ubuntu 24.04 (untested)")
            ]
        }
        let isTested = id == "debian" && (major == 12 || major == 13)
        return [Finding(check, .pass, isTested ? name : "\(name) (untested; Covey is tested on Debian 12 and 13)")]
    }
}
