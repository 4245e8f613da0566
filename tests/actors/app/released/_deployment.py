"""Real processes of one program, each on the code of a release ("old") or of this version ("new")."""

from contextlib import ExitStack

from tests._polling import wait_for
from tests._subprocess import ROOT, Child, environment


def values(name, *children):
    return [event[name] for child in children for event in child.events() if name in event]


class Deployment(ExitStack):
    def __init__(self, url, release, program):
        super().__init__()
        self.url, self.children = url, []
        self._folders = {"old": release, "new": ROOT}
        self._program = program

    def spawn(self, version, *arguments):
        folder = self._folders[version]
        variables = environment() | {"PYTHONPATH": str(folder)}
        child = Child("-P", self._program.__file__, self.url, *arguments, cwd=folder, env=variables)
        self.children.append(self.enter_context(child))
        return child

    def start(self, version, jobs="all"):
        child = self.spawn(version, jobs)
        wait_for(lambda: values("ready", child))
        return child

    def enqueue(self, child, first, end):
        child.send(f"{first} {end}")
        wait_for(lambda: end in values("enqueued", child))

    def stop(self, child):
        child.process.stdin.close()
        status, _, errors = child.finish()
        assert status == 0, errors

    def wait_for(self, numbers):
        wait_for(lambda: set(values("number", *self.children)) >= set(numbers))

    def assert_ran_once(self, numbers):
        assert sorted(values("number", *self.children)) == list(numbers)
