extension String {
    /// One word for a POSIX shell. A quote is escaped even if a combining mark follows it.
    var shellQuoted: String { "'" + unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'" }
}
