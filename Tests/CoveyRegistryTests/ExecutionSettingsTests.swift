import CoveyModel
import Testing

@testable import CoveyRegistry

@Suite struct ExecutionSettingsTests {
    private func read(_ fields: String) throws -> ImageConfiguration {
        let text = """
            {"os": "linux", "architecture": "amd64", "rootfs": {"type": "layers", "diff_ids": []}, "config": {\(fields)}}
            """
        return try ConfigurationDocument.read(Array(text.utf8), platform: .of(.amd64), layers: 0).programs()
    }

    @Test("each field that an image sets is honoured or reported as ignored")
    func fields() throws {
        let image = try read(
            """
            "StopSignal": "SIGQUIT", "Volumes": {"/data": {}}, "ExposedPorts": {"80/tcp": {}}, "Labels": {"a": "b"},
            "Shell": ["/bin/bash", "-c"], "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 2000000000},
            "Tty": false, "Hostname": "", "OnBuild": null, "Cmd": null, "Memory": 0, "StopTimeout": 5, "New": [1]
            """)
        #expect(image.stopSignal == "SIGQUIT" && image.labels == ["a": "b"])
        #expect(image.volumes == ["/data"] && image.exposedPorts == ["80/tcp"])
        let probe = Probe(
            .exec(["/bin/bash", "-c", "true"]), period: .seconds(2), timeout: .seconds(30), startPeriod: .seconds(2))
        #expect(image.healthCheck == probe)
        #expect(image.ignored == ["ExposedPorts", "New", "StopTimeout", "Volumes"])
    }

    @Test("a malformed optional field is reported, and a malformed command is refused")
    func malformed() throws {
        let image = try read(#""StopSignal": "NOPE", "Healthcheck": {"Test": ["CMD"]}, "Labels": 7"#)
        #expect(image.ignored == ["Healthcheck", "Labels", "StopSignal"])
        #expect(image.healthCheck == nil && image.stopSignal == nil)
        let disabled = try read(#""Healthcheck": {"Test": ["NONE"]}"#)
        #expect(disabled.healthCheck == nil && disabled.ignored.isEmpty)
        #expect(throws: CoveyError.self) { try read(#""Cmd": 7"#) }
    }
}
