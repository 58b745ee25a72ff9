# Targets for everyday work. The test rigs and benchmarks are in integration/targets.mk.
SHELL := $(or $(shell command -v bash),/bin/sh)

# Builds, tests and linters use the same flags, so they share compiled packages. The programs that tests build inherit
# these flags too. The linker would drop the debug information anyway, and deploy/version replaces Go's use of Git.
export CGO_ENABLED := 0
BUILD_FLAGS := -buildvcs=false -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(strip $(BUILD_FLAGS) $(filter-out $(BUILD_FLAGS),$(shell go env GOFLAGS 2> /dev/null)))

# A user may lack a home, or the right to write to this checkout. A private directory then takes their place.
is_writable = $(shell mkdir -p "$(1)" 2> /dev/null && test -w "$(1)" && echo yes)
PRIVATE_DIR = $(shell d=/var/tmp/saltpeter-build-$$(id -u); mkdir -m 700 $$d 2> /dev/null; \
  test -O $$d && test ! -L $$d && echo $$d || mktemp -d)
ifeq ($(call is_writable,$(filter-out off,$(shell go env GOCACHE 2> /dev/null))),)
export GOCACHE := $(PRIVATE_DIR)/cache
endif
has_modules = $(shell GOPROXY=off go mod download 2> /dev/null && echo yes)
ifeq ($(or $(call is_writable,$(shell go env GOMODCACHE 2> /dev/null)),$(has_modules)),)
export GOMODCACHE := $(PRIVATE_DIR)/modules
endif
# Go runs tests from the temporary directory, which may be mounted with noexec.
ifeq ($(shell f=$$(mktemp) && chmod +x "$$f" && "$$f" 2> /dev/null && echo yes; rm -f "$$f"),)
export TMPDIR := $(if $(call is_writable,bin/tmp),$(CURDIR)/bin/tmp,$(PRIVATE_DIR))
endif

# The compiler and the tests make much garbage, and keep little.
LESS_GC := GOGC=400 GOMEMLIMIT=1GiB
PROGRAMS := ./cmd/saltpeter ./cmd/spctl ./cmd/sp_wrapper
VERSION ?= $(shell deploy/version)
link_flags = -ldflags "-s -w -X github.com/syscollective/saltpeter/internal/buildinfo.version=$(1)"
GOBUILD = go build $(call link_flags,$(VERSION))
GOLANGCI_VERSION := v2.16.0
GOLANGCI := bin/tools/$(GOLANGCI_VERSION)/golangci-lint
UI := integration/ui

# The packages whose tests have the build tag "system" or need the host, except those with a target of their own.
find_tests = $(shell grep -rlE --include='*_test.go' --exclude-dir=node_modules '$(1)' .)
SYSTEM_TESTS = $(call find_tests,^//go:build system|testenv\.([^S]|Skip))
OWN_TARGET = $(addprefix ./integration/,ui/ salt/% search/ migration/ production/)
SYSTEM_PACKAGES = $(filter-out $(OWN_TARGET),$(sort $(dir $(SYSTEM_TESTS))))
# Of the other packages, only the tests that get more seeds run again.
SEEDED_FILES = $(call find_tests,testenv\.Seeds)
SEEDED_TESTS = $(shell awk -F '[^A-Za-z0-9_]' '/^func / { f = $$2 } /testenv\.Seeds/ { printf "^%s$$|", f }' \
  $(SEEDED_FILES))^$$

# "$(value RUN)" keeps make from expanding a $ in the pattern.
RUN_FILTER = $(if $(value RUN),-run '$(value RUN)')

# "make help" lists the targets marked with ##, and "make help-all" also those marked with #:.
list_targets = grep -hE '^[a-z%-]+:.* $(1) ' $(MAKEFILE_LIST) | sed -E 's/:.* $(1) /\t/' | expand -t 20

.PHONY: help help-all build demo test test-system test-system-packages test-seeds test-ui screenshots lint lint-ui
.PHONY: compile-tests tools fmt packages image salt-states zones clean

help:
	@$(call list_targets,##)
	@printf '\nmake help-all also lists the test rigs and benchmarks.\n'

help-all:
	@$(call list_targets,#[#:])

build: ## build saltpeter, spctl and sp_wrapper into bin/; VERSION=1.2.3 names the build
	$(GOBUILD) -o bin/ $(PROGRAMS)

demo: ## run three nodes with sample jobs and history, until Ctrl-C; PORT, NET
	@echo "Building Saltpeter. The first build takes a few minutes."
	@export DEMO_BIN=$(if $(call is_writable,bin),bin,$(PRIVATE_DIR)/bin); \
	  $(LESS_GC) $(GOBUILD) -o "$$DEMO_BIN/" $(PROGRAMS) && exec deploy/demo/run

# Many tests wait for processes and timeouts, so more packages run at once than there are cores. "make lint" runs vet.
test: ## run the tests that need only Go; PKG=./fsm RUN='Retry|Kill' TESTFLAGS=-v
	$(LESS_GC) go test -p $$(($$(nproc) > 6 ? 8 : $$(nproc) + 2)) -vet=off -timeout 2h \
	  $(RUN_FILTER) $(TESTFLAGS) $(or $(PKG),./...)

compile-tests: #: compile the tests of PKG without linking or running them; TESTFLAGS
	go list -export -test $(TESTFLAGS) $(or $(PKG),./...) > /dev/null

# The time limit only ends a test that hangs. An overloaded host needs many times as long as an idle one.
SYSTEM_TEST = go test -tags system -vet=off -count=1 -timeout 2h $(TESTFLAGS)

ifeq ($(PKG),)
test-system: needs-root-system-pythons-ui test-system-packages test-seeds test-ui
endif

# With PKG, the tests themselves say what they lack.
test-system: $(if $(findstring $(UI),$(PKG)),$(UI)/node_modules/.installed)
test-system: ## run the tests that need root or other programs; PKG, RUN, TESTFLAGS
	$(if $(PKG),$(SYSTEM_TEST) $(RUN_FILTER) $(PKG))

test-system-packages: needs-root-system-pythons #: run test-system without the next two; RUN, TESTFLAGS
	$(SYSTEM_TEST) $(RUN_FILTER) $(SYSTEM_PACKAGES)

test-seeds: #: run only the random tests of test-system; RUN, TESTFLAGS
	$(LESS_GC) $(SYSTEM_TEST) -run '$(SEEDED_TESTS)' $(RUN_FILTER) \
	  $(filter-out $(SYSTEM_PACKAGES),$(sort $(dir $(SEEDED_FILES))))

test-ui: needs-ui $(UI)/node_modules/.installed #: run only the browser tests of test-system; RUN, TESTFLAGS
	$(SYSTEM_TEST) $(RUN_FILTER) ./$(UI)

screenshots: needs-ui #: take the manual's pictures from the demo; PAGES=/tmp/pages also saves every page there
	go test -tags system -count=1 -timeout 20m -run '^TestDemo$$' ./$(UI) \
	  -manual-pictures '$(CURDIR)/docs' -page-pictures '$(abspath $(PAGES))'

lint: needs-lint lint-ui tools ## run the linters
	shellcheck .ci/run .ci/needs
	$(GOLANGCI) run ./...

lint-ui: needs-npm $(UI)/node_modules/.installed #: lint only the scripts of the web pages
	$(UI)/node_modules/.bin/tsc -p $(UI)
	$(UI)/node_modules/.bin/biome lint --error-on-warnings --config-path=$(UI) ui/static/*.js

$(UI)/node_modules/.installed: $(UI)/package-lock.json
	npm ci --prefix $(UI) --no-audit --no-fund
	@touch $@

tools: $(GOLANGCI) #: build golangci-lint into bin/tools

$(GOLANGCI):
	GOBIN=$(CURDIR)/$(@D) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

# As a first prerequisite, needs-root-ui runs ".ci/needs root ui" before any other work.
needs-%:
	@.ci/needs $(subst -, ,$*)

fmt: ## format the code
	gofmt -w .

packages: ## build deb and rpm packages into dist/packages; ARCHES=amd64 KINDS=deb VERSION=1.2.3
	VERSION=$(VERSION) deploy/packages/build dist/packages

image: ## build a container image with docker or podman; VERSION
	$(or $(shell command -v docker podman | head -n 1),$(error make image needs docker or podman)) \
	  build -f deploy/docker/Dockerfile --build-arg VERSION=$(VERSION) \
	  -t saltpeter:$(subst +,_,$(VERSION)) -t saltpeter:latest .

salt-states: #: collect the files that a Salt master serves in dist/salt; VERSION
	@rm -rf dist/salt && mkdir -p dist/salt/saltpeter/files
	@cp -r deploy/salt/_modules deploy/salt/saltpeter dist/salt/
	@GOARCH=amd64 $(GOBUILD) -o dist/salt/saltpeter/files/sp_wrapper-linux-amd64 ./cmd/sp_wrapper
	@GOARCH=arm64 $(GOBUILD) -o dist/salt/saltpeter/files/sp_wrapper-linux-arm64 ./cmd/sp_wrapper
	@chmod 0755 dist/salt/saltpeter/files/*
	@echo "dist/salt is ready: copy it into the master's file_roots (/srv/salt)"

zones: #: update the embedded time zones from the installed Go
	cp "$$(go env GOROOT)/lib/time/zoneinfo.zip" internal/model/zones/
	sed -n 's/^DATA=//p' "$$(go env GOROOT)/lib/time/update.bash" > internal/model/zones/version

clean: ## remove bin/ and dist/
	rm -rf bin dist

include integration/targets.mk

# Make accepts any NAME=value, so a mistyped option would silently run the default. A target's options are the
# capitalized words in its help text.
GIVEN = $(foreach name,$(.VARIABLES),$(if $(findstring command line,$(origin $(name))),$(name)))
options_of = $(shell grep -hE '^($(1)|$(patsubst bench-%,bench-.,$(1))):' $(MAKEFILE_LIST) | grep -owE '[A-Z_]+')
KNOWN = GO% CGO_ENABLED INSTALL_MISSING SALT_VERSION $(foreach goal,$(MAKECMDGOALS),$(call options_of,$(goal)))
ifeq ($(MAKELEVEL),0)
$(foreach name,$(if $(strip $(GIVEN)),$(filter-out $(KNOWN),$(GIVEN))),\
  $(warning $(name) is not an option of "make $(MAKECMDGOALS)"; see "make help-all"))
endif
