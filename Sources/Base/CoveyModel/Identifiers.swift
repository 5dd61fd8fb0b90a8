// Whoever has the model has the values that it is made of.
@_exported public import CoveyValues

/// The id of a machine.
package typealias MachineID = Identifier<VirtualMachine>
/// The id of an image.
package typealias ImageID = Identifier<Image>
/// The id of a kernel.
package typealias KernelID = Identifier<Kernel>
/// The id of an operation.
package typealias OperationID = Identifier<Operation>
/// The id of a node.
package typealias NodeID = Identifier<Node>
