#!/usr/bin/env bash
# Sourced by the packaging scripts, in the checkout. Describes the crates of a build with TLS,
# whether they come from a registry or are vendored. Cargo downloads any that are missing.

# One line of JSON for each crate. The image's build stage has no JSON parser.
crate_metadata=$(cargo metadata --locked --features tls --format-version 1 \
  --filter-platform "$(uname -m)-unknown-linux-gnu" |
  grep -oP '\{"name":"[^"]+","version":.*?"manifest_path":"[^"]+"')

# Prints NAME VERSION LICENSE for IronKeeper itself, and then for each dependency in order.
list_crates() { # EDGES
  cargo tree --locked --features tls --edges "$1" --no-dedupe --prefix none --format '{p}|{l}' |
    sed -E 's/^(\S+) v([^ |]+).*\|/\1 \2 /' | { read -r root && echo "$root" && sort -u; }
}

metadata_of() { # NAME [VERSION]
  grep -F "{\"name\":\"$1\",\"version\":\"${2:+$2\"}" <<< "$crate_metadata"
}

crate_directory() { # NAME [VERSION]
  metadata_of "$@" | grep -oP '"manifest_path":"\K.*(?=/Cargo.toml")' && return
  echo "Crate source not found: 'cargo metadata' does not list $*" >&2
  return 1
}

# Prints the path of the build script within the crate, or nothing if it has none.
build_script() { # NAME VERSION
  local directory script
  directory=$(crate_directory "$@") || return
  script=$(metadata_of "$@" | sed -nE 's/.*"kind":\["custom-build"\][^}]*"src_path":"([^"]+)".*/\1/p')
  echo "${script#"$directory"/}"
}
