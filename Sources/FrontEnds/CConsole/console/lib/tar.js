// Lists a tar archive in the POSIX pax format. A guest has written it, so no field is trusted.

const BLOCK = 512;
const TYPES = { "": "file", 0: "file", 5: "directory" };
const [HARD_LINK, SYMBOLIC_LINK, EXTENDED_HEADER] = ["1", "2", "x"];

const decoder = new TextDecoder();
const damaged = () => new Error("the archive is damaged");
const absolute = (name) => `/${name.split("/").filter((part) => part && part !== ".").join("/")}`;

/** Each record is `LENGTH KEY=VALUE\n`, and LENGTH counts all of its bytes. */
function extendedFields(data) {
  const fields = new Map();
  for (let offset = 0; offset < data.length;) {
    const length = parseInt(decoder.decode(data.subarray(offset, offset + 20)), 10);
    const record = length > 0 && /^\d+ ([^=]+)=(.*)\n$/s.exec(decoder.decode(data.subarray(offset, offset + length)));
    if (!record) throw damaged();
    fields.set(record[1], record[2]);
    offset += length;
  }
  return fields;
}

/**
 * @param {Uint8Array} archive
 * @returns {(import("../ui/files.js").FileEntry & {data: Uint8Array})[]} Their paths begin with a slash.
 */
export function readTar(archive) {
  const entries = new Map();
  let extended = new Map();
  for (let offset = 0; ;) {
    const header = archive.subarray(offset, offset + BLOCK);
    if (header.length < BLOCK) throw damaged();
    if (header.every((byte) => byte === 0)) return [...entries.values()];
    const text = (start, length) => decoder.decode(header.subarray(start, start + length)).split("\0")[0];
    const octal = (start, length) => parseInt(text(start, length), 8);
    const [flag, size] = [text(156, 1), octal(124, 12)];
    const data = archive.subarray(offset + BLOCK, offset + BLOCK + size);
    if (data.length !== size) throw damaged();
    offset += BLOCK * (1 + Math.ceil(size / BLOCK));
    if (flag === EXTENDED_HEADER) {
      extended = extendedFields(data);
      continue;
    }
    const path = absolute(extended.get("path") ?? `${text(345, 155)}/${text(0, 100)}`);
    const target = extended.get("linkpath") ?? text(157, 100);
    const original = flag === HARD_LINK && entries.get(absolute(target));
    entries.set(path, {
      type: TYPES[flag] ?? "other",
      size,
      data,
      mode: octal(100, 8),
      owner: text(265, 32) || String(octal(108, 8)),
      modifiedAt: new Date(1000 * octal(136, 12)).toJSON(),
      linkTarget: flag === SYMBOLIC_LINK ? target : undefined,
      ...original,
      path,
    });
    extended = new Map();
  }
}
