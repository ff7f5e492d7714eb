# shellcheck shell=bash
# Functions that build the client packages, for .ci/clients and make dist. They work on a copy of the sources.
export npm_config_audit=false npm_config_fund=false npm_config_loglevel=error

# copy_clients copies the sources to DIR/typescript and DIR/python. The current directory is in the checkout.
copy_clients() ( # DIR
	cd "$(git rev-parse --show-toplevel)/client" &&
		git ls-files -z --cached --others --exclude-standard typescript python | tar -c --null -T - | tar -x -C "$1"
)

# pack_clients builds the npm tarball in DIR/typescript, and the wheel in DIR/python. PYTHON needs pip and hatchling.
pack_clients() { # DIR PYTHON
	(cd "$1/typescript" && npm pack)
	"$2" -m pip wheel -q --no-index --no-build-isolation --no-deps -w "$1/python" "$1/python"
}
