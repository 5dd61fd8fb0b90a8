"""Mistakes with a real PostgreSQL that one command undoes. The environment is that of forks.py."""

import contextlib
import json
import os
import unittest
from unittest import mock

import forks
import shop
from forks import PORT, covey, eventually, fetch, orders, read, run


def trashed():
    return [entry["resource"] for entry in read("trash ls")["items"]]


def with_token(tenant):
    token = run("covey", "token", "create", "ci", "--tenant", tenant, "--role", "admin")
    return mock.patch.dict(os.environ, COVEY_HOST="https://192.0.2.1:7443", COVEY_TOKEN=token)


class Compose(forks.Shop):
    compose = forks.Compose.compose
    create = forks.Compose.create
    vm = forks.Compose.vm

    def undoer(self):
        """Who repairs the mistakes."""
        return contextlib.nullcontext()

    def test(self):
        undoer = self.undoer()
        count = int(fetch(PORT, "/order"))
        self.compose("down -v")
        with undoer:
            self.assertEqual(trashed(), ["volume shop_data"])
            covey("trash restore --stack shop")
        self.compose("up -d")
        self.assertEqual(eventually(lambda: orders(PORT)), count)

        port = self.fork("pr", "--ttl 1h")
        rehearsed = int(fetch(port, "/order"))
        covey("stack set pr --ttl 1s")
        eventually(lambda: "pr" not in covey("stack ls -q").split())
        with undoer:
            volume = covey("trash restore --stack pr")
        self.compose("down")
        create_database("reader", volume)
        self.assertEqual(query("reader", "select count(*) from orders"), str(rehearsed))
        covey("service rm reader")


class ComposeWithToken(Compose):
    def create(self):
        covey("cluster init --advertise 192.0.2.1")
        eventually(lambda: covey("tenant set default --allow all"))
        super().create()

    def undoer(self):
        """Docker's API acts in the default tenant."""
        return with_token("default")


def create_database(name, volume):
    variables = [f"--env={key}={value}" for key, value in shop.ENVIRONMENT.items()]
    options = f"--name {name} --volume {volume}:{shop.DATA} --ready tcp:5432 --stop-signal SIGINT --min-ready 0s"
    covey(f"service create {options}", *variables, "software", "--", *shop.COMMANDS["db"])


def replica(service):
    return covey(f"vm ls -q -l covey.service={service}")


def query(service, text):
    return covey(f"exec {replica(service)} -- psql -U postgres -tAc", text)


class Tenant(unittest.TestCase):
    def test(self):
        covey("cluster init --advertise 192.0.2.1")
        eventually(lambda: covey("image share software"))
        covey(f"kernel share {covey('kernel ls -q')}")
        password = f"{os.environ['CLUSTER']}/password"
        with open(password, "w", encoding="utf-8") as file:
            file.write("password")
        covey("tenant create team")
        covey(f"backup store add --tenant team safe {os.environ['CLUSTER']}/store --password-file {password}")
        self.enterContext(with_token("team"))

        covey("volume create data --size 512M")
        create_database("db", "data")
        query("db", "create table rows as select generate_series(1, 1000) as n")
        backup = json.loads(covey(f"backup create {replica('db')} -o json"))["id"]
        query("db", "insert into rows select generate_series(1001, 5000)")
        covey(f"backup restore {backup} --service db")
        self.assertEqual(query("db", "select count(*) from rows"), "1000")
        covey("trash restore data --replace")
        self.assertEqual(query("db", "select count(*) from rows"), "5000")

        covey("service rm db")
        covey("volume rm data")
        covey("trash restore data")
        create_database("db", "data")
        self.assertEqual(query("db", "select count(*), sum(n) from rows"), "5000|12502500")
        covey("service rm db")
        covey("trash purge --superseded")
        self.assertEqual(trashed(), [])


if __name__ == "__main__":
    unittest.main()
