"""The console of a cluster with the voters a, b and c, in which the VM db runs on c with its replica on b."""

import unittest

from browser import BrowserTest, login_url
from playwright.sync_api import expect


class Drain(BrowserTest):
    def test_a_node_is_drained(self) -> None:
        # The listener also serves Prometheus, so it has a certificate of the cluster's own CA.
        console = self.open(ignore_https_errors=True)
        console.log_in(login_url())
        expect(console.main).to_contain_text("3 of 3 voters")
        console.go("Nodes")
        console.choose("c", "Drain")
        console.submit()
        expect(console.card("Drain").locator(".notice:not(.busy)")).to_be_visible()
        self.assertRegex(console.card("Drain").inner_text(), r"(?s)The node is drained.*db\s+default\s+moved\s+to a")
        expect(console.main).to_contain_text("This tenant has no VMs on this node")
        console.go("Nodes")
        console.choose("b", "Cordon")
        for node in ("b", "c"):
            expect(console.row(node)).to_contain_text("cordoned")
            console.choose(node, "Uncordon")
            expect(console.row(node)).not_to_contain_text("cordoned")


if __name__ == "__main__":
    unittest.main()
