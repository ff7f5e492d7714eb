#!/bin/sh
# Builds NAME.wasm and totals/totals.wasm.
# It needs clang and wasm-ld (Debian: apt-get install clang lld). The stack has 1 MiB: the largest value fits in a
# local variable.
set -eu
cd "$(dirname "$0")"
build() { # MODULE SOURCE
	"${CLANG:-clang}" --target=wasm32 -O2 -mbulk-memory -nostdlib -Wall -Wextra \
		-Wl,--no-entry -Wl,--stack-first -Wl,-z,stack-size=1048576 -Wl,--strip-all -o "$1" "$2"
}
build NAME.wasm NAME.c
build totals/totals.wasm totals/totals.c
