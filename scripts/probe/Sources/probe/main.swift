// Linked like covey: with C++, system libraries, and the static Foundation and its time zones.
internal import CProbe
internal import Foundation

let hasTimeZones: Bool = TimeZone(identifier: "Europe/Berlin") != nil
exit(await Task { probe_libraries() }.value != 0 && hasTimeZones ? 0 : 1)
