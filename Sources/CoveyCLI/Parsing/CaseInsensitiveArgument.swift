package import ArgumentParser
internal import CoveyModel

extension RawRepresentable where Self: ExpressibleByArgument & CaseIterable, RawValue == String {
    /// Enumerations on the command line ignore letter case.
    package init?(argument: String) { self.init(ignoringCase: argument) }
}
