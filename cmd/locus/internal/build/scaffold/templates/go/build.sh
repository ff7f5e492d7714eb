#!/bin/sh
# Builds NAME.wasm and totals/totals.wasm.
# It needs Go, 1.27 or later, and no network.
set -eu
cd "$(dirname "$0")"
build() { # MODULE SOURCE
	GOOS=wasip1 GOARCH=wasm CGO_ENABLED=0 GOWORK=off GOFLAGS= go build -buildmode=c-shared -trimpath -buildvcs=false -ldflags="-s -w" -o "$1" "$2"
}
build NAME.wasm .
build totals/totals.wasm ./totals
