"""Tests api_changes.py on small crates. `run` sets RUSTDOC to the version that it needs."""

import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from api_changes import breaking_changes
from public_api import Api

# Each case is a module. Its next release has the addition in place of the `$`.
BREAKING = {
    "public_field": ("pub struct S { pub a: u8, $ }", "pub b: u8"),
    "first_field": ("pub struct S { $ }", "pub a: u8"),
    "field_with_generics": ("pub struct S<T: Copy> { pub a: T, $ }", "pub b: u8"),
    "first_private_field": ("pub struct S { pub a: u8, $ }", "b: u8"),
    "tuple_field": ("pub struct S(pub u8, $);", "pub u8"),
    "variant": ("pub enum E { A, $ }", "B"),
    "variant_with_repr": ("#[repr(i32)] pub enum E { A = 1, $ }", "B = 2"),
    "field_of_a_variant": ("pub enum E { A { a: u8, $ } }", "b: u8"),
    "renumbered_variant": ("#[non_exhaustive] pub enum E { $ A }", "B,"),
    "required_method": ("pub trait T { $ }", "fn f(&self);"),
    "associated_type": ("pub trait T { $ }", "type A;"),
    "associated_constant": ("pub trait T: Sized { $ }", "const A: u8;"),
    "lost_auto_trait": ("pub struct S { a: u8, $ }", "b: std::rc::Rc<u8>"),
    "destructor": ("pub struct S(pub String); $", "impl Drop for S { fn drop(&mut self) {} }"),
    "parameter": ("pub fn f($) {}", "a: u8"),
    "removal": ("pub $ fn f() {}", "(crate)"),
}
COMPATIBLE = {
    "new_types": ("$", "pub struct S { pub a: *const u8 } pub enum E { A }"),
    "new_trait": ("$", "pub trait T { fn f(&self); }"),
    "struct_method": ("pub struct S { pub a: u8 } impl S { $ }", "pub fn f() {}"),
    "enum_constant": ("pub enum E { A } impl E { $ }", "pub const B: u8 = 0;"),
    "provided_method": ("pub trait T { $ }", "fn f(&self) {}"),
    "first_impl": ("$ pub struct S;", "#[derive(Clone)]"),
    "field_beside_a_private_one": ("pub struct S { a: u8, $ }", "pub b: u8"),
    "non_exhaustive_struct": ("#[non_exhaustive] pub struct S { pub a: u8, $ }", "pub b: u8"),
    "non_exhaustive_enum": ("#[non_exhaustive] pub enum E { A, $ }", "B"),
}


def listing(cases, is_changed):
    modules = [
        f"pub mod {name} {{ {code.replace('$', addition if is_changed else '')} }}"
        for name, (code, addition) in cases.items()
    ]
    command = [os.environ["RUSTDOC"], "sample.rs", "--edition=2021", "--cap-lints=allow"]
    command += ["-Zunstable-options", "--output-format=json", "--document-private-items"]
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "sample.rs").write_text("\n".join(modules))
        environment = os.environ | {"RUSTC_BOOTSTRAP": "1"}
        subprocess.run(command, cwd=directory, env=environment, check=True)
        return sorted(Api(json.loads(Path(directory, "doc/sample.json").read_text())).lines)


class Changes(unittest.TestCase):
    def test_only_breaking_changes_are_listed(self):
        cases = BREAKING | COMPATIBLE
        listings = listing(cases, is_changed=False), listing(cases, is_changed=True)
        for name in cases:
            for feature in ("", " [tls]"):
                with self.subTest(name + feature):
                    before, after = (
                        [line + feature for line in lines if line.startswith(f"{name}:")]
                        for lines in listings
                    )
                    self.assertNotEqual(before, after)
                    changes = list(breaking_changes(before, after))
                    self.assertEqual(bool(changes), name in BREAKING, changes)


if __name__ == "__main__":
    unittest.main()
