internal import CoveyAPI
internal import CoveyModel
internal import SwiftProtobuf

/// A message type that is printed as its model type, as `-o json` does.
struct ModelForm: Sendable {
    /// By the message's name.
    static let all = Dictionary(APIServices.models.map { ($0.name, $0) }) { first, _ in first }

    let name: String
    let model: any (Decodable & Sendable).Type
    let print: @Sendable ([UInt8]) throws -> PrintedValue

    init<Wire: Message, Model: Codable & Sendable>(
        _ wire: Wire.Type, _ convert: @escaping @Sendable (Wire) throws -> Model
    ) {
        (name, model) = (String(Wire.protoMessageName.trimmingPrefix("covey.v1.")), Model.self)
        print = { try PrintedValue(encoding: try convert(try Wire(serializedBytes: $0))) }
    }
}
