"""Application of mutants to the running process.

A mutant is applied by patching the syntax tree of each function that it edits, compiling that function alone, and
swapping the function's `__code__`. Existing objects and bound methods therefore run the mutated code at once, and no
module is reloaded.
"""

from __future__ import annotations
import __future__

import ast
import copy
import importlib
import inspect
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from tests.mutation.mutant import Edit
from tests.mutation.patches import MUTANTS

_until_test_ends = ExitStack()


class PatchError(Exception):
    """A mutant is unknown, or one of its edits does not fit the source."""


@contextmanager
def mutated(*names: str) -> Iterator[None]:
    """Apply the named mutants for the duration of a `with` block.

    Raises:
        PatchError: A name is unknown, or an edit does not match exactly once.
    """
    with ExitStack() as restore:
        for function, code in compile_mutants(names):
            restore.callback(setattr, function, "__code__", function.__code__)
            function.__code__ = code
        yield


def use_mutants(names: Iterable[str]) -> None:
    """Apply exactly these mutants until the next call, replacing those of the previous call.

    The mutants affect every core in the process. The test's folder must import the fixture `restore_mutated_code` from
    `tests.mutation.fixtures` in its conftest.py, which removes them when the test ends.
    """
    _until_test_ends.close()
    _until_test_ends.enter_context(mutated(*sorted(names)))


@cache
def compile_mutants(names: tuple[str, ...]) -> tuple[tuple[FunctionType, CodeType], ...]:
    """Return every function that the mutants edit, with its mutated code."""
    by_function: dict[tuple[str, str], list[Edit]] = {}
    for name in names:
        if name not in MUTANTS:
            raise PatchError(f"there is no mutant {name!r} in tests/mutation/patches")
        for edit in MUTANTS[name].edits:
            by_function.setdefault((edit.path, edit.function), []).append(edit)
    compiled = []
    for (path, function), edits in by_function.items():
        try:
            compiled.append(_compile_function(_import(path), function, edits))
        except (PatchError, ImportError, SyntaxError) as error:
            raise PatchError(f"mutant {', '.join(names)}: {path}, {function}: {error}") from error
    return tuple(compiled)


def _import(path: str) -> ModuleType:
    return importlib.import_module("roamcast." + path.removesuffix(".py").replace("/", "."))


@cache
def _parse(filename: str) -> ast.Module:
    return ast.parse(Path(filename).read_text("utf-8"))


def _find_function(module: ModuleType, name: str) -> FunctionType:
    """Return the plain function behind `name`, without decorators; for a property, the getter."""
    found = module
    for part in name.split("."):
        if not hasattr(found, part):
            raise PatchError(f"{part} does not exist; update the patch")
        found = inspect.getattr_static(found, part)
    return inspect.unwrap(found.fget if isinstance(found, property) else found)


def _find_definition(code: CodeType) -> ast.FunctionDef:
    for node in ast.walk(_parse(code.co_filename)):
        if isinstance(node, ast.FunctionDef) and node.name == code.co_name:
            first_line = min(part.lineno for part in (node, *node.decorator_list))
            if first_line == code.co_firstlineno:
                return node
    raise PatchError("the source file has changed since it was imported")


def _compile_function(module: ModuleType, name: str, edits: list[Edit]) -> tuple[FunctionType, CodeType]:
    function = _find_function(module, name)
    original = function.__code__
    definition = copy.deepcopy(_find_definition(original))
    for edit in edits:
        apply_edit(definition, edit.old, edit.new)

    # A method is compiled inside a class, so that `super()` gets the same closure cell as in the original.
    class_name, _, _ = function.__qualname__.rpartition(".")
    tree = ast.parse(f"class {class_name}: pass" if class_name else "pass")
    (tree.body[0] if class_name else tree).body = [definition]
    code = compile(tree, original.co_filename, "exec", __future__.annotations.compiler_flag, dont_inherit=True)
    for part in function.__qualname__.split("."):
        code = next(const for const in code.co_consts if isinstance(const, CodeType) and const.co_name == part)
    return function, code


def apply_edit(definition: ast.FunctionDef, old: str, new: str) -> None:
    """Replace `old` by `new` in a function's syntax tree, as described at `Edit`."""
    before, after = ast.parse(old).body, ast.parse(new).body
    if not before:
        definition.body[:0] = _located(after, definition.body[0])
    elif _is_expression(before) and _is_expression(after):
        _replace_expression(definition, before[0].value, after[0].value)
    else:
        _replace_statements(definition, before, after)


def _is_expression(statements: list[ast.stmt]) -> bool:
    return len(statements) == 1 and isinstance(statements[0], ast.Expr)


def _fields(definition: ast.FunctionDef) -> Iterator[tuple[ast.AST, str, object]]:
    """Yield every field of every node as (node, field name, value)."""
    for node in ast.walk(definition):
        for field, value in ast.iter_fields(node):
            yield node, field, value


def _replace_expression(definition: ast.FunctionDef, old: ast.expr, new: ast.expr) -> None:
    wanted = ast.dump(old)
    matches = [node for node in ast.walk(definition) if type(node) is type(old) and ast.dump(node) == wanted]
    _require_one(len(matches), [old])
    (match,) = matches
    _located([new], match)
    for node, field, value in _fields(definition):
        if value is match:
            setattr(node, field, new)
        elif isinstance(value, list) and match in value:
            value[value.index(match)] = new


def _replace_statements(definition: ast.FunctionDef, old: list[ast.stmt], new: list[ast.stmt]) -> None:
    wanted = [ast.dump(statement) for statement in old]
    matches = [
        (block, start)
        for _, _, block in _fields(definition)
        if isinstance(block, list)
        for start, first in enumerate(block)
        if type(first) is type(old[0]) and [ast.dump(node) for node in block[start : start + len(old)]] == wanted
    ]
    _require_one(len(matches), old)
    ((block, start),) = matches
    matched = block[start : start + len(old)]
    replacement = []
    for statement in _located(new, matched[0]):
        replacement += matched if ast.unparse(statement) == "..." else [statement]
    block[start : start + len(old)] = replacement


def _require_one(count: int, old: list[ast.AST]) -> None:
    if count != 1:
        text = "\n".join(ast.unparse(node) for node in old)
        raise PatchError(f"{text!r} matches {count} times, not once; update the patch")


def _located(nodes: list[ast.AST], place: ast.AST) -> list[ast.AST]:
    """Give new nodes the source position of `place`, so that tracebacks point at the mutated line."""
    for top in nodes:
        for node in ast.walk(top):
            ast.copy_location(node, place)
    return nodes
