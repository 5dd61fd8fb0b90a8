package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_UsageHistory {
    /// The message of samples.
    package init(_ model: [UsageSample]) {
        self.init()
        samples = model.map { sample in
            .with {
                ($0.at, $0.cpuNanoseconds, $0.memoryBytes) = (
                    .init(sample.at), sample.cpuNanoseconds, sample.memoryBytes
                )
                ($0.diskReadBytes, $0.diskWrittenBytes) = (sample.diskReadBytes, sample.diskWrittenBytes)
                ($0.receivedBytes, $0.sentBytes) = (sample.receivedBytes, sample.sentBytes)
                if let guest = sample.guest { $0.guest = .init(guest) }
            }
        }
    }
}

extension UsageSample {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    package init(_ message: Covey_V1_UsageSample) throws(CoveyError) {
        self.init(at: try Timestamp(message.at))
        (cpuNanoseconds, memoryBytes) = (message.cpuNanoseconds, message.memoryBytes)
        (diskReadBytes, diskWrittenBytes) = (message.diskReadBytes, message.diskWrittenBytes)
        (receivedBytes, sentBytes) = (message.receivedBytes, message.sentBytes)
        if message.hasGuest { guest = GuestSample(message.guest) }
    }
}

extension Covey_V1_GuestSample {
    init(_ model: GuestSample) {
        self.init()
        (memoryTotal, memoryUsed, memoryCached) = (model.memoryTotal, model.memoryUsed, model.memoryCached)
        (diskTotal, diskUsed) = (model.diskTotal, model.diskUsed)
    }
}

extension GuestSample {
    init(_ message: Covey_V1_GuestSample) {
        self.init()
        (memoryTotal, memoryUsed, memoryCached) = (message.memoryTotal, message.memoryUsed, message.memoryCached)
        (diskTotal, diskUsed) = (message.diskTotal, message.diskUsed)
    }
}
