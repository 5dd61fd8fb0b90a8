package import CoveyModel

/// A call that was turned away before it had an effect.
package struct Throttled: Error {
    /// Why.
    package let error: CoveyError
    /// When it is worth repeating; nil if it cannot be repeated as it is.
    package let delay: Duration?

    package init(error: CoveyError, delay: Duration?) { (self.error, self.delay) = (error, delay) }
}
