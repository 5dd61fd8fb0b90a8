internal import CoveyNetwork

extension InterfaceFigures {
    static func sum(_ interfaces: [InterfaceFigures]) -> InterfaceFigures {
        interfaces.reduce(into: InterfaceFigures()) { sum, one in
            sum.receivedBytes += one.receivedBytes
            sum.receivedPackets += one.receivedPackets
            sum.sentBytes += one.sentBytes
            sum.sentPackets += one.sentPackets
            sum.deniedPackets += one.deniedPackets
            sum.forgedPackets += one.forgedPackets
        }
    }
}
