"""Mark a plain method that returns a coroutine, so that mocks and frameworks treat it like an `async def`."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from types import MethodType
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])


class _Marked:
    """Replaces `inspect.markcoroutinefunction` on Python 3.11, where `inspect` reads a function's code flags."""

    def __init__(self, function: Callable[..., Any]) -> None:
        functools.update_wrapper(self, function, (*functools.WRAPPER_ASSIGNMENTS, "__defaults__", "__kwdefaults__"))
        self.__code__ = function.__code__.replace(co_flags=function.__code__.co_flags | inspect.CO_COROUTINE)
        self._function = function

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        return self._function(*arguments, **keywords)

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        return self if instance is None else MethodType(self, instance)


def coroutine_method(function: F) -> F:
    """Make `inspect.iscoroutinefunction` true for `function`."""
    return cast(F, getattr(inspect, "markcoroutinefunction", _Marked)(function))
