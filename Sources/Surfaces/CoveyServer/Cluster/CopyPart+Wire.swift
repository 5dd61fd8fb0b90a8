internal import CoveyAPI
internal import CoveyModel
internal import CoveyStorage
internal import FoundationEssentials
internal import SwiftProtobuf

extension Covey_Peer_CopyPart {
    init(_ model: CopyHeader) {
        self.init()
        header = .with {
            ($0.machine, $0.id, $0.imageDigest) = ("\(model.machine)", model.id, model.imageDigest)
            if let base = model.base { $0.base = base }
        }
    }

    init(_ model: CopyPart) {
        self.init()
        switch model {
        case .file(let name, let size): file = .with { ($0.name, $0.size) = (name, size) }
        case .data(let offset, let bytes): data = .with { ($0.offset, $0.data) = (offset, Data(bytes)) }
        case .zeros(let offset, let count): zeros = .with { ($0.offset, $0.count) = (offset, count) }
        case .end: end = true
        }
    }
}

extension CopyHeader {
    init(_ message: Covey_Peer_CopyPart?) throws(CoveyError) {
        guard case .header(let header)? = message?.part else {
            throw CoveyError(.invalid, "a copy begins with a header")
        }
        self.init(
            machine: try MachineID(wire: header.machine, "machine"), id: header.id,
            base: header.hasBase ? header.base : nil, imageDigest: header.imageDigest)
    }
}

extension CopyPart {
    init(_ message: Covey_Peer_CopyPart) throws(CoveyError) {
        switch message.part {
        case .file(let file): self = .file(name: file.name, size: file.size)
        case .data(let chunk): self = .data(offset: chunk.offset, [UInt8](chunk.data))
        case .zeros(let zeros): self = .zeros(offset: zeros.offset, count: zeros.count)
        case .end: self = .end
        case .header, nil: throw CoveyError(.invalid, "a copy has an unknown part")
        }
    }
}

extension Covey_Peer_LivePart {
    init(_ model: LivePart) {
        self.init()
        switch model {
        case .copy(let part): copy = Covey_Peer_CopyPart(part)
        case .disks(let serials): disks = .with { $0.serials = serials }
        case .ready: ready = true
        case .relayed(let channel, let bytes):
            relayed = .with { ($0.channel, $0.data) = (UInt32(channel), Data(bytes)) }
        case .consumed(let count): consumed = UInt32(count)
        case .sent: sent = true
        case .running: running = true
        case .alive: alive = true
        }
    }
}

extension LivePart {
    init(_ message: Covey_Peer_LivePart) throws(CoveyError) {
        switch message.part {
        case .copy(let part): self = .copy(try CopyPart(part))
        case .disks(let disks): self = .disks(disks.serials)
        case .ready: self = .ready
        case .relayed(let relayed): self = .relayed(channel: Int(relayed.channel), [UInt8](relayed.data))
        case .consumed(let count): self = .consumed(Int(count))
        case .sent: self = .sent
        case .running: self = .running
        case .alive: self = .alive
        case nil: throw CoveyError(.invalid, "a migration has an unknown part")
        }
    }
}
