#!/usr/bin/env bash
# Sourced by the packaging scripts. Describes $program, which may be for another processor.
# shellcheck disable=SC2034,SC2154

# The e_machine field of the ELF header.
case $(od -An -tx1 -j18 -N2 "$program") in
  ' 3e 00') machine=x86_64 architecture=amd64 ;;
  ' b7 00') machine=aarch64 architecture=arm64 ;;
  *) machine=$(uname -m) architecture=$(dpkg --print-architecture 2> /dev/null || true) ;;
esac

run=("$program") binutils=
if [[ $machine != "$(uname -m)" ]]; then
  binutils=$machine-linux-gnu-
  run=("qemu-$machine" -L "/usr/$machine-linux-gnu" "$program")
  if ! type "${run[0]}" "${binutils}strip" &> /dev/null; then
    echo "Cannot package a program for $machine. Install qemu-user, libc6-$architecture-cross" \
      "and binutils-${machine/_/-}-linux-gnu" >&2
    exit 1
  fi
fi
version=$("${run[@]}" version | sed -E 's/.*IronKeeper ([0-9.]+).*/\1/')

# The date of all packaged files. Unlike a commit's date, that of the release needs no Git history.
if [[ -z ${SOURCE_DATE_EPOCH:-} ]]; then
  released=$(grep -oP '^const RELEASED: &str = "\K[^"]+' \
    "$(dirname "${BASH_SOURCE[0]}")/../../src/admin/mod.rs")
  SOURCE_DATE_EPOCH=$(date -d "$released" +%s)
fi
export SOURCE_DATE_EPOCH
