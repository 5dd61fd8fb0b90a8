internal import CConsole

/// A file of the web console, which is compiled into the program.
@Sendable func consoleFile(named name: String) -> String? {
    // The table and its strings are constants of the program, and it ends with an entry without a name.
    var file: UnsafePointer<covey_text_file> = covey_console_files
    while let found = file.pointee.name {
        if String(cString: found) == name { return String(cString: file.pointee.text) }
        file += 1
    }
    return nil
}
