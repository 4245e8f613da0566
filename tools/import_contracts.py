"""An import-linter contract for private modules. The built-in wildcards cannot match a leading underscore."""

from importlinter import Contract, ContractCheck, fields, output
lazy from grimp import ImportGraph


class PrivateModules(Contract):
    """Only `a.b` and the modules below it may import `a.b._c`. The `shared` packages are exempt.

    An exemption that no import needs is a violation too.
    """

    shared = fields.ListField(subfield=fields.StringField())

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        imports = [
            (importer, module)
            for module in sorted(graph.modules)
            if "._" in module
            for importer in sorted(graph.find_modules_that_directly_import(module))
            if not _is_within(importer, module.partition("._")[0])
        ]
        violations = [
            f"{importer} -> {module}"
            for importer, module in imports
            if not any(_is_within(module, package) for package in self.shared)
        ]
        violations += [
            f"No other package imports {package}. Remove it from `shared`."
            for package in self.shared
            if not any(_is_within(module, package) for _, module in imports)
        ]
        return ContractCheck(kept=not violations, metadata={"violations": violations})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for violation in check.metadata["violations"]:
            output.print_error(violation)


def _is_within(module: str, package: str) -> bool:
    return f"{module}.".startswith(f"{package}.")
