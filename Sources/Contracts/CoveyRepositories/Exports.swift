// The repositories take and return the types of the store.
@_exported public import CoveyStore
