# Shortcuts for those who work on Locus. Users need none of them: go run ./cmd/locus demo, go test ./...

.PHONY: help test integration soak race lint fuzz proto guests demo dist image ci

help: ## print this
	@grep -hE '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 14

test: ## the default tests
	go test ./...

integration: ## the long cluster suites, and the tests that need the last release, many processes, a browser or other programs
	.ci/integration

soak: ## also the long tests: full sizes, benchmarks and mutations; takes hours, and needs an idle machine
	LOCUS_SOAK=1 go test -tags integration -count=1 -p 1 -timeout 4h ./...
	LOCUS_SOAK=1 .ci/race -count=1

race: ## the core packages under the race detector, with the costly invariant checks
	.ci/race

lint: ## formatting, style, import rules, vet, staticcheck
	.ci/lint

FUZZTIME ?= 10s
fuzz: ## each fuzz target for FUZZTIME (10s)
	@grep -rlE '^func Fuzz' --include='*_test.go' . | while read -r file; do \
		for target in $$(sed -nE 's/^func (Fuzz[A-Za-z0-9_]*)\(.*/\1/p' "$$file"); do \
			echo "==> $$(dirname $$file) $$target"; \
			go test -tags integration "./$$(dirname $$file)" -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) || exit 1; \
		done; \
	done

proto: ## regenerate api/locuspb from api/proto
	cd api && go generate ./...

guests: ## rebuild the WebAssembly modules of the examples
	bash examples/rebuild.sh

demo: ## three nodes, real data, a function that runs where the data lives
	go run ./cmd/locus demo

dist: ## the archives, Debian packages, npm tarball and wheel, with checksums, in dist/
	rm -rf dist
	deploy/packages/build dist

image: ## the Docker image "locus", with the version of this checkout
	version=$$(deploy/packages/version) && docker build -f deploy/docker/Dockerfile --build-arg VERSION="$$version" -t locus .

ci: ## everything that is checked before a change goes to main
	.ci/run
