# What people and CI call. `make help` lists it.
SHELL := /bin/bash
VERSION ?= $(shell deploy/version)
LDFLAGS := -s -w -X github.com/syscollective/saltpeter/internal/buildinfo.version=$(VERSION)
GOBUILD := CGO_ENABLED=0 go build -trimpath -ldflags "$(LDFLAGS)"
GOLANGCI_VERSION := v2.15.0
STATICCHECK_VERSION := v0.8.2
GOBIN := $(shell go env GOPATH)/bin
UI := integration/ui
TESTFLAGS ?=
BENCHFLAGS ?=

.PHONY: help build packages image test-packages salt-states test test-ui zones race fuzz bench bench-all lint lint-ui fmt tools demo crashpoints torture hostile hosts mutations planted sim sim-twice salt-up salt-down integration integration-smoke integration-search search-up bench-salt integration-all clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 14

build: ## build saltpeter, spctl and sp_wrapper into bin/ (sp_wrapper also for arm64)
	@mkdir -p bin
	$(GOBUILD) -o bin/saltpeter ./cmd/saltpeter
	$(GOBUILD) -o bin/spctl ./cmd/spctl
	$(GOBUILD) -o bin/sp_wrapper ./cmd/sp_wrapper
	GOARCH=arm64 $(GOBUILD) -o bin/sp_wrapper-linux-arm64 ./cmd/sp_wrapper

salt-states: build ## gather in dist/salt what a Salt master serves: states, execution module, sp_wrapper for amd64 and arm64
	@rm -rf dist/salt && mkdir -p dist/salt/saltpeter/files
	@cp -r deploy/salt/_modules deploy/salt/saltpeter dist/salt/
	@install -m 0755 bin/sp_wrapper dist/salt/saltpeter/files/sp_wrapper-linux-$(shell go env GOARCH)
	@[ -e dist/salt/saltpeter/files/sp_wrapper-linux-amd64 ] || GOARCH=amd64 $(GOBUILD) -o dist/salt/saltpeter/files/sp_wrapper-linux-amd64 ./cmd/sp_wrapper
	@install -m 0755 bin/sp_wrapper-linux-arm64 dist/salt/saltpeter/files/
	@echo "dist/salt is ready: copy it into the master's file_roots (/srv/salt)"

test: build ## all tests, with a minute of crash points (as root it installs what they need of the system)
	@.ci/needs
	SIM_TALLY=$(CURDIR)/bin/simulated go test -timeout 15m $(TESTFLAGS) ./...
	@cat bin/simulated 2> /dev/null || echo "simulation: its result is of an earlier run"

test-ui: $(UI)/node_modules/.installed ## the web pages in Chromium: wide and narrow, dark, without script, by keyboard, through the death of a leader
	@.ci/needs
	TEST_UI=1 go test -count=1 -timeout 20m -v ./$(UI)

race: ## all tests under the race detector
	go test -race -timeout 20m ./...

fuzz: ## every fuzz target for 20 s
	@for p in $$(go list ./...); do \
	  for f in $$(go test -list '^Fuzz' $$p | grep ^Fuzz); do \
	    echo "$$p $$f"; go test -run '^$$' -fuzz "^$$f$$" -fuzztime 20s -fuzzminimizetime 10x $$p || exit 1; \
	  done; done

bench: ## all benchmarks once
	go test -run '^$$' -bench . -benchtime 200ms ./...

bench-all: build ## measure nodes against their budgets, each beside its limit (docs/performance.md); bench-ticks and others run one alone
	go run ./bench $(BENCHFLAGS) all

bench-history: build ## measure a month of history, and a search in 2 GiB of output
	go run ./bench $(BENCHFLAGS) history search

bench-%: build
	go run ./bench $(BENCHFLAGS) $(if $(N),-n $(N)) $*

tools: ## install the linters
	@test -x $(GOBIN)/golangci-lint || go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	@test -x $(GOBIN)/staticcheck || go install honnef.co/go/tools/cmd/staticcheck@$(STATICCHECK_VERSION)

lint: tools lint-ui ## golangci-lint and staticcheck, and the checks of the scripts in ui/static
	$(GOBIN)/golangci-lint run ./...
	$(GOBIN)/staticcheck ./...

lint-ui: $(UI)/node_modules/.installed
	$(UI)/node_modules/.bin/tsc -p $(UI)
	$(UI)/node_modules/.bin/biome lint --error-on-warnings --config-path=$(UI) ui/static/*.js

$(UI)/node_modules/.installed: $(UI)/package-lock.json
	@.ci/needs
	npm ci --prefix $(UI) --no-audit --no-fund
	@touch $@

mutate: ## break N (100) places, drawn by SEED (1), one at a time: are the package's own tests red? (PKG="wrapper cluster": only there)
	go run ./integration/mutate -n $(or $(N),100) -seed $(or $(SEED),1) $(PKG)

zones: ## take the time zones of this Go, which are those that schedules are reckoned by
	cp "$$(go env GOROOT)/lib/time/zoneinfo.zip" internal/zones/
	sed -n 's/^DATA=//p' "$$(go env GOROOT)/lib/time/update.bash" > internal/zones/version

fmt: ## format the code
	gofmt -w $$(git ls-files '*.go')

packages: ## deb and rpm for amd64 and arm64 in dist/packages, with SBOM and SHA256SUMS (ARCHES=amd64 KINDS=deb: fewer)
	VERSION=$(VERSION) deploy/packages/build dist/packages

image: ## a container image, saltpeter:VERSION, with docker or podman
	$(if $(shell command -v docker),docker,podman) build -f deploy/docker/Dockerfile --build-arg VERSION=$(VERSION) -t saltpeter:$(subst +,_,$(VERSION)) -t saltpeter:latest .

test-packages: ## install, upgrade from OLD (78eab0a) and purge the packages on three systemd hosts; needs root (SHORT=1: no upgrade)
	@deploy/trial/needs
	deploy/trial/upgrade $(if $(SHORT),,$(or $(OLD),78eab0a))

demo: build ## three nodes with local machines and sample jobs, until Ctrl-C: what saltpeter demo does
	@deploy/demo/run

crashpoints: ## kill and stop nodes and wrappers at every named point, check what the jobs logged (SECONDS=60: a sample)
	go test -tags crashpoints ./integration/crash/seams
	go run ./integration/crash/crashpoints $(if $(SECONDS),-seconds $(SECONDS))

torture: build ## hurt three nodes for SECONDS (600): killed, stopped, cut off, disks frozen, full and failing; needs root (SEED=n: the same plan)
	go build -o bin/torture ./integration/torture
	bin/torture -seconds $(or $(SECONDS),600) $(if $(SEED),-seed $(SEED)) $(if $(JOBS),-jobs $(JOBS))

hostile: ## one machine sends all it can for SECONDS (60): do the others' runs go on, and does the disk stay within its bounds?
	SP_HOSTILE=$(or $(SECONDS),60) go test -count=1 -timeout 30m -v ./integration/hostile

hosts: ## nodes on hosts of their own: a name server that goes away, new addresses, rivals, copies, slow links on which a leader lasts for SECONDS (60)
	SP_STEADY=$(or $(SECONDS),60) go test -count=1 -timeout 30m -v ./integration/hosts

outage: ## kill one node, and three, for five minutes while forty commands run; stop wrappers for 90 s after their grant (8 minutes)
	SP_OUTAGE=300 SP_WRAPPER_STOP=90 go test -count=1 -timeout 30m -v -run 'Outage|StoppedWrapper' ./integration/crash

mutations: ## put each known bug into a copy of the tree: does the test that it names notice? (BUG=name: one)
	MUTATION=$(or $(BUG),all) go test -count=1 -timeout 20m -v -run TestMutations ./integration/mutation

planted: mutations ## the older name of mutations

salt-up: ## start real Salt on loopback: two masters, six minions (ARGS="--version 3008 --minions 3 ..."); prints what it started
	@integration/salt/needs
	@integration/salt/rig.py up $(ARGS)

salt-down: ## stop what salt-up started and delete its state
	@integration/salt/rig.py down $(ARGS)

integration: ## the tests that need real Salt, and a short one with a search server; installs it once per version below ~/.cache (VERSION_SALT=3008, RUN=name)
	@integration/salt/needs
	SALT_RIG=1 SALT_VERSION=$(VERSION_SALT) SALT_BENCH=$(SALT_BENCH) go test -count=1 -p 1 -timeout 45m -v $(if $(RUN),-run '$(RUN)') ./integration/salt/...
	$(if $(RUN)$(VERSION_SALT),,ALERTMANAGER=$$(integration/form/alertmanager) go test -count=1 -v -run Alertmanager ./integration/form)
	$(if $(RUN)$(VERSION_SALT),,SWITCH_DAY=1 go test -count=1 -v ./integration/migration)
	$(if $(RUN)$(VERSION_SALT),,@$(MAKE) --no-print-directory integration-search SERVER=elasticsearch-8.19.5 RUNS=200)

integration-search: ## documents on real search servers while everything fails (SERVER=elasticsearch-8.19.5 RUNS=400)
	@integration/search/needs
	SEARCH_SERVERS=$(or $(SERVER),all) SEARCH_RUNS=$(RUNS) go test -count=1 -timeout 4h -v -run TestDocuments ./integration/search

search-up: ## start a search server to play with, until Ctrl-C (SERVER=opensearch-3.4.0)
	@integration/search/needs
	go run ./integration/search/up $(or $(SERVER),elasticsearch-8.19.5)

integration-smoke: ## a short part of it: every target type, a leader and a master killed
	@$(MAKE) --no-print-directory integration RUN=TestSmokeOnSalt

bench-salt: ## 300 jobs due in one second, and from a second to its command, on real Salt, beside bare LocalClient (VERSION_SALT=3008); takes minutes and both cores
	@$(MAKE) --no-print-directory integration SALT_BENCH=1 RUN='TestThreeHundredJobs|TestSecondToCommand'

integration-all: ## the same with every supported line of Salt
	for v in 3006 3007 3008; do $(MAKE) integration VERSION_SALT=$$v || exit 1; done

sim: ## simulate whole nodes from SEEDS (2000) seeds from FROM (1) on, or play SEED alone with its history
	set -o pipefail; SIM_SEEDS=$(or $(SEEDS),2000) SIM_FROM=$(or $(FROM),1) $(if $(SEED),SIM_SEED=$(SEED) SIM_LOG=1) go test -count=1 -timeout 4h -v -run TestSim ./integration/sim | grep -vE '^=== |^ *--- PASS: TestSim/'

sim-twice: ## play SEEDS (10) seeds from FROM (1) on twice, with a runtime that leaves nothing to chance: are they the same runs?
	SIM_TWICE=$(or $(SEEDS),10) SIM_FROM=$(or $(FROM),1) go test -count=1 -timeout 1h -v -run TestSameSeedSameRun ./integration/sim

clean: ## remove what was built
	rm -rf bin dist
