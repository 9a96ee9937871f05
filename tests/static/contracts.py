"""A contract type for import-linter, whose own wildcards match only whole parts of a module's name."""

from __future__ import annotations

from typing import Any

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output


class NoImportsOfTests(Contract):
    """No module imports one whose name begins with `test_`, except the modules in `allowed_importers`."""

    allowed_importers = fields.ListField(subfield=fields.StringField(), default=[])

    def check(self, graph: ImportGraph, verbose: bool, **kwargs: Any) -> ContractCheck:
        imports = sorted(
            (importer, detail["line_number"], module)
            for module in graph.modules
            if module.rpartition(".")[2].startswith("test_")
            for importer in graph.find_modules_that_directly_import(module) - set(self.allowed_importers)
            for detail in graph.get_import_details(importer=importer, imported=module)
        )
        return ContractCheck(kept=not imports, metadata={"imports": imports})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for importer, line, module in check.metadata["imports"]:
            output.print_error(f"{importer} -> {module} (l.{line})", bold=False)
        output.new_line()
        output.print_error("Move the shared code into a module beside these tests, or into tests/support.")
