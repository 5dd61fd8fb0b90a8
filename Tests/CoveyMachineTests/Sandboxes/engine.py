"""The image dev-docker."""

from support import Case, covey

BUILD = """
mkdir root; cp -L --parents /usr/bin/curl $(ldd /usr/bin/curl | grep -o '/[^ ]*') root
printf 'FROM scratch\\nCOPY root /\\n' >Dockerfile
docker build -q -t curl . >/dev/null
"""


class Engine(Case):
    def test_containers_follow_the_vms_egress_rules_after_a_restart(self):
        covey("vm", "create", "--name", "box", "-m", "1G", "-u", "user", "--egress", "api.example:80", "dev-docker")
        self.addCleanup(covey, "rm", "-f", "box")
        covey("exec", "box", "--", "sh", "-ec", f"cd; {BUILD}")
        covey("vm", "restart", "box")
        curl = ["exec", "box", "--", "docker", "run", "--rm", "curl", "curl", "-sS", "api.example"]
        self.assertEqual(covey(*curl), "203.0.113.1 from 198.51.100.2")
        self.assertIn("no egress rule", covey(*curl, "-H", "Host: other.example"))
        self.assertIn("Compose", covey("exec", "box", "--", "docker", "compose", "version"))
