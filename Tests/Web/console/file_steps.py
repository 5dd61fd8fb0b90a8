"""Steps of standalone.py in the file browsers."""

import io
import tarfile
from unittest import TestCase

from browser import MARKUP, Console, covey
from playwright.sync_api import expect

# Beyond the limit of a JSON body.
BINARY = bytes(range(256)) * 9000
# Beyond the name field of a tar header.
LONG_NAME = "é" * 60
# A script that gets MARKUP as $0.
WRITE_RESULTS = f'(mkdir -p /out/sub; cd /out/sub; echo "$0" >"$0"; ln "$0" {LONG_NAME}; ln -s sub ../link)'


def members(archive: bytes) -> list[str]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return opened.getnames()


def expect_content(console: Console, name: str, text: str) -> None:
    console.press(name)
    expect(console.dialog).to_contain_text(text)
    expect(console.page.locator(".injected")).to_have_count(0)
    console.dismiss()


def choose_uploads(console: Console, files: dict[str, bytes]) -> None:
    console.press("Upload")
    console.dialog.get_by_label("Files", exact=True).set_input_files(
        [{"name": name, "mimeType": "text/html", "buffer": data} for name, data in files.items()]
    )


def expect_refusal(console: Console, text: str) -> None:
    console.dialog.locator("[type=submit]").click()
    expect(console.dialog.get_by_role("alert")).to_contain_text(text)


def manage_vm_files(test: TestCase, console: Console, vm: str) -> None:
    directory = "a b+c&d#%41"
    console.tab("Files")
    console.follow("tmp/")
    console.press("New directory")
    console.submit({"Name": directory})
    console.follow(f"{directory}/")
    expect(console.main).to_contain_text("The directory is empty")

    choose_uploads(console, {"page.html": b"old", "data": BINARY, "long": b"x" * 300_000, "a\u202eb": b""})
    console.submit()
    expect_content(console, "data", "not a text file")
    expect_content(console, "long", "Only the first 256 KiB")
    expect_content(console, r"a\u{202e}b", "The file is empty")
    test.assertTrue(console.download(lambda: console.choose("data", "Download"))[1] == BINARY)
    choose_uploads(console, {"page.html": MARKUP.encode()})
    expect_refusal(console, "already has page.html")
    console.submit({"Replace existing files": True})
    test.assertEqual(console.download(lambda: console.choose("page.html", "Download")), ("page.html", MARKUP.encode()))

    console.choose("page.html", "Rename")
    console.fill({"Name": "data"})
    expect_refusal(console, "already has data")
    console.submit({"Name": MARKUP})
    expect_content(console, MARKUP, MARKUP * 2)
    test.assertEqual(covey("exec", vm, "--", "cat", f"/tmp/{directory}/{MARKUP}"), MARKUP)
    console.select("data", "long")
    console.press("Remove 2")
    console.submit()
    expect(console.main.locator(".pager")).to_have_text("2 entries")

    console.follow("tmp")
    _, archive = console.download(lambda: console.choose(directory, "Download as tar"))
    test.assertIn(f"{directory}/{MARKUP}", members(archive))
    console.choose(directory, "Remove")
    console.submit()
    expect(console.row(f"{directory}/")).to_have_count(0)


def browse_results(test: TestCase, console: Console) -> None:
    """Begins on the page of a task that has run WRITE_RESULTS."""
    name, archive = console.download(lambda: console.choose("/out", "Download as tar"))
    test.assertEqual(name, "out.tar")
    test.assertIn(f"out/sub/{LONG_NAME}", members(archive))
    console.follow("/out")
    console.follow("out/")
    expect(console.main.locator("td:first-child")).to_have_text(["sub/", "link → sub"])
    console.follow("sub/")
    expect_content(console, MARKUP, MARKUP * 2)
    test.assertEqual(console.download(lambda: console.choose(LONG_NAME, "Download"))[1], f"{MARKUP}\n".encode())
