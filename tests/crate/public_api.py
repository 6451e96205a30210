"""Prints the public API, one item a line, from rustdoc's JSON without and with the feature `tls`.

An item is named by its shortest public path, so moving its definition changes nothing. A type that
has no public path but occurs in a signature is named `_::Name`. Documentation, parameter names and
the values of constants are left out.
"""

import json
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any
ATTRIBUTES = ("#[non_exhaustive", "#[repr")
AUTO_TRAITS = {"Send", "Sync", "Unpin", "UnwindSafe", "RefUnwindSafe"}


def tagged(value: Json) -> tuple[str, Json]:
    """The variant and the content of a serialized Rust enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def listed(start: str, parts: Iterable[str], end: str = "") -> str:
    text = ", ".join(parts)
    return text and start + text + end


class Api:
    def __init__(self, crate: Json) -> None:
        self.items = {item["id"]: item for item in crate["index"].values() if not item["crate_id"]}
        self.external = {key: it["path"] for key, it in crate["paths"].items() if it["crate_id"]}
        self.names: dict[int, str] = {}
        self.lines: set[str] = set()
        modules = [("", crate["root"])]
        for prefix, module in modules:
            for name, key in sorted(self.exports(module)):
                if key in self.names or key not in self.items:
                    self.lines.add(f"{prefix}{name} = {self.name(key)}")
                    continue
                self.names[key] = prefix + name
                if "module" in self.items[key]["inner"]:
                    modules.append((f"{prefix}{name}::", key))
        self.exported = dict(self.names)
        for key, name in self.exported.items():
            self.describe(name, key)

    def is_public(self, key: int) -> bool:
        return self.items[key]["visibility"] in ("public", "default")

    def exports(self, module: int) -> Iterator[tuple[str, int]]:
        for key in filter(self.is_public, self.items[module]["inner"]["module"]["items"]):
            match tagged(self.items[key]["inner"]):
                case "use", {"is_glob": True, "id": source}:
                    yield from self.exports(source)
                case "use", use:
                    yield use["name"], use["id"]
                case _:
                    yield self.items[key]["name"], key

    def name(self, key: int) -> str:
        if key not in self.items:
            path = self.external[str(key)]
            is_standard = path[0] in ("alloc", "core", "std")
            if is_standard and path[1] in ("fmt", "io", "sync"):
                return f"{path[1]}::{path[-1]}"
            return "::".join(path[-1:] if is_standard else path)
        if key not in self.names:
            self.names[key] = "_::" + self.items[key]["name"]
            self.describe(self.names[key], key)
        return self.names[key]

    def describe(self, name: str, key: int) -> None:
        self.lines.add(f"{name}: {self.declaration(key)}")
        kind, inner = tagged(self.items[key]["inner"])
        if kind == "enum":
            # The order shows in casts and in derived comparisons.
            for position, variant in enumerate(inner["variants"]):
                path = f"{name}::{self.items[variant]['name']}"
                self.lines.add(f"{path}: #{position} {self.declaration(variant)}")
        elif kind == "trait":
            self.members(f"{name}::", inner["items"])
            for impl in self.public_impls(key, inner["implementations"]):
                self.lines.add(f"{name}: for {self.type(impl['for'])}{self.generics(impl)}")
        elif kind == "struct" and "plain" in inner["kind"]:
            self.members(f"{name}.", inner["kind"]["plain"]["fields"])
        if kind in ("enum", "struct"):
            self.impls(name, key, inner["impls"])

    def members(self, prefix: str, keys: list[int]) -> None:
        for key in filter(self.is_public, keys):
            self.describe(prefix + self.items[key]["name"], key)

    def public_impls(self, owner: int, keys: list[int]) -> Iterator[Json]:
        """Leaves out the impls that users cannot name, such as `From<Private>`."""
        for impl in (self.items[key]["inner"]["impl"] for key in keys):
            named = re.findall(r'"id": (\d+)', json.dumps([impl["trait"], impl["for"]]))
            local = {int(it) for it in named if it not in self.external} - {owner}
            if local <= self.exported.keys() and not impl["blanket_impl"]:
                yield impl

    def impls(self, name: str, owner: int, keys: list[int]) -> None:
        """Lists an auto trait only if the type lacks it, or has it conditionally."""
        traits = []
        for impl in self.public_impls(owner, keys):
            target = self.type(impl["for"]) + listed(" with ", [self.generics(impl)])
            if not impl["trait"]:
                self.members(f"{target}::", impl["items"])
                continue
            trait = self.path(impl["trait"])
            is_notable = impl["is_negative"] or impl["generics"]["where_predicates"]
            if impl["is_synthetic"] and not (trait in AUTO_TRAITS and is_notable):
                continue
            types = [it for it in impl["items"] if "assoc_type" in self.items[it]["inner"]]
            self.members(f"{target} as {trait}::", types)
            traits.append("!" * impl["is_negative"] + trait + f" for {target}" * (target != name))
        if traits:
            self.lines.add(listed(f"{name}: impl ", sorted(traits)))

    def declaration(self, key: int) -> str:
        item = self.items[key]
        kind, inner = tagged(item["inner"])
        words = [it for it in map(str, item["attrs"]) if it.startswith(ATTRIBUTES)]
        words.append({"function": "fn", "struct_field": ""}.get(kind, kind))
        match kind:
            case "module":
                pass
            case "struct_field":
                words.append(self.type(inner))
            case "struct":
                words += [self.generics(inner), self.fields(inner["kind"])]
            case "enum":
                words.append(self.generics(inner))
            case "variant":
                value = inner["discriminant"]
                words += [self.fields(inner["kind"]), value and f"= {value['value']}"]
            case "function":
                words += [self.generics(inner), self.signature(inner)]
                words.append("" if inner["has_body"] else "required")
            case "trait":
                words += [self.generics(inner), self.bounds(inner["bounds"]), self.flags(inner)]
            case "constant" | "static" | "assoc_const":
                words += [self.flags(inner), self.type(inner["type"])]
            case "type_alias" | "assoc_type":
                words += [self.generics(inner), self.bounds(inner.get("bounds", []))]
                words.append(inner["type"] and self.type(inner["type"]))
            case _:
                raise NotImplementedError(f"{kind} {item['name']}")
        return " ".join(filter(None, words))

    def fields(self, shape: Json) -> str:
        match tagged(shape):
            case "tuple", keys:
                types = (self.declaration(it) if self.is_public(it) else "_" for it in keys)
                return self.call(types, None)
            case "struct", {"fields": keys}:
                fields = (f"{self.items[it]['name']}: {self.declaration(it)}" for it in keys)
                return "{" + ", ".join(sorted(fields)) + "}"
            case "plain", {"fields": keys}:
                return "{all public}" if all(map(self.is_public, keys)) else "{..}"
        return ""

    def flags(self, inner: Json) -> str:
        return " ".join(name.removeprefix("is_") for name in inner if inner[name] is True)

    def signature(self, function: Json) -> str:
        header, sig = function["header"], function["sig"]
        inputs = ("self: " * (name == "self") + self.type(it) for name, it in sig["inputs"])
        abi = "" if header["abi"] == "Rust" else f"extern {tagged(header['abi'])[0]}"
        return self.flags(header) + abi + self.call(inputs, sig["output"])

    def call(self, inputs: Iterable[str], output: Json) -> str:
        return f"({', '.join(inputs)})" + (f" -> {self.type(output)}" if output else "")

    def generics(self, owner: Json) -> str:
        parts = []
        for parameter in owner["generics"]["params"]:
            name = parameter["name"]
            match tagged(parameter["kind"]):
                case "lifetime", it:
                    parts.append(name + listed(": ", it["outlives"]))
                case "const", it:
                    parts.append(f"const {name}: {self.type(it['type'])} = {it['default']}")
                case "type", it if not it["is_synthetic"]:
                    default = f" = {self.type(it['default'])}" if it["default"] else ""
                    parts.append(name + listed(": ", [self.bounds(it["bounds"])]) + default)
        for predicate in owner["generics"]["where_predicates"]:
            it = predicate["bound_predicate"]
            parts.append(f"{self.type(it['type'])}: {self.bounds(it['bounds'])}")
        return listed("<", parts, ">")

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(sorted(map(self.type, bounds)))

    def path(self, path: Json) -> str:
        name = self.name(path["id"])
        kind, it = tagged(path["args"] or "none")
        if kind == "parenthesized":
            return name + self.call(map(self.type, it["inputs"]), it["output"])
        if kind == "angle_bracketed":
            bindings = [f"{c['name']} = {self.type(c['binding'])}" for c in it["constraints"]]
            return name + listed("<", [*map(self.type, it["args"]), *bindings], ">")
        return name

    def type(self, value: Json) -> str:
        """Also renders generic arguments and bounds."""
        kind, it = tagged(value)
        match kind:
            case "primitive" | "generic" | "lifetime" | "outlives" | "param":
                return str(it)
            case "type" | "equality":
                return self.type(it)
            case "const":
                return str(it["expr"])
            case "resolved_path":
                return self.path(it)
            case "trait_bound":
                return ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])
            case "use":
                return f"use<{self.bounds(it)}>"
            case "borrowed_ref" | "raw_pointer":
                words = [it.get("lifetime"), "mut" * it["is_mutable"], self.type(it["type"])]
                return ("&" if kind == "borrowed_ref" else "*") + " ".join(filter(None, words))
            case "tuple":
                return self.call(map(self.type, it), None)
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = [self.path(bound["trait"]) for bound in it["traits"]]
                return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
            case "function_pointer":
                return f"fn {self.signature(it)}"
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}"
        raise NotImplementedError(value)


if __name__ == "__main__":
    default, tls = (Api(json.loads(Path(file).read_bytes())).lines for file in sys.argv[1:])
    for line in sorted(default | tls):
        print(line + " [tls]" * (line not in default) + " [no tls]" * (line not in tls))
