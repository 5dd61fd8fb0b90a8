internal import Glibc

/// Writes all bytes at an offset of a file. Blocks.
package func writeAll(_ file: Int32, _ bytes: UnsafeRawBufferPointer, at offset: Int, _ subject: String)
    throws(SystemError)
{
    var done = 0
    while let base = bytes.baseAddress, done < bytes.count {
        done += try check("pwrite", subject) { pwrite(file, base + done, bytes.count - done, offset + done) }
    }
}

/// Writes an array at an offset of a file. Blocks.
package func writeAll(_ file: Int32, _ bytes: [UInt8], at offset: Int, _ subject: String) throws {
    try bytes.withUnsafeBytes { try writeAll(file, $0, at: offset, subject) }
}

/// Reads `count` bytes at an offset; fewer only at the end of the file. Blocks.
package func readBytes(_ file: Int32, at offset: Int, count: Int, _ subject: String) throws(SystemError) -> [UInt8] {
    var (bytes, done) = ([UInt8](repeating: 0, count: count), 0)
    while done < count {
        let got = try check("pread", subject) {
            bytes.withUnsafeMutableBytes {
                pread(file, $0.baseAddress?.advanced(by: done), count - done, offset + done)
            }
        }
        if got == 0 { break }
        done += got
    }
    bytes.removeLast(count - done)
    return bytes
}
