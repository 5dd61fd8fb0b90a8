extension MachineRequest {
    /// A VM that runs only its client's commands and reaches no other VM. Its TTL counts from when it runs.
    package static func sandbox(image: String, cpus: Int?, memory: ByteCount?) -> MachineRequest {
        var request = MachineRequest(image: image)
        request.cpus = cpus
        request.memory = memory ?? .mebibytes(512)
        request.runtimeOptions.noCommand = true
        request.runtimeOptions.isolated = true
        request.imageHealth = .removal
        request.ttlFromStart = true
        return request
    }
}
