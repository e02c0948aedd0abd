"""Imports guestd's modules from memory, so that nothing is installed in the guest.

The host appends a call of load(), and sends the result to `python3 -c` on standard input.
"""
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Dict, Optional


class Importer:
    def __init__(self, sources: Dict[str, str]) -> None:
        self.sources = sources

    def find_spec(self, name: str, *_: object) -> Optional[ModuleSpec]:
        loader: Any = self
        return ModuleSpec(name, loader) if name in self.sources else None

    def create_module(self, _: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        exec(compile(self.sources.pop(name), name + ".py", "exec"), module.__dict__)


def load(sources: Dict[str, str], version: str) -> None:
    importer: Any = Importer(sources)
    sys.meta_path.insert(0, importer)
    import guestd

    guestd.main(version, *sys.argv[1:])
