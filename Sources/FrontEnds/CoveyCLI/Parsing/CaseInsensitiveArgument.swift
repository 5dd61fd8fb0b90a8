package import ArgumentParser
internal import CoveyModel

/// An argument with a fixed set of values.
package typealias EnumerationArgument = CaseIterable & ExpressibleByArgument

extension RawRepresentable where Self: EnumerationArgument, RawValue == String {
    /// Enumerations on the command line ignore letter case.
    package init?(argument: String) { self.init(ignoringCase: argument) }
}
