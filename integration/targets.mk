# Test rigs and benchmarks, included by the Makefile. docs/testing.md says when to run which.
# A default in parentheses can be changed on the command line: make torture SECONDS=60.

# Without -count=1, go test would reuse a result although the programs that the test builds have changed.
RUN_RIG = go test -tags system -count=1 -v
# Builds the checkout in the shell variable "old".
BUILD_OLD = go=$$(integration/find-go $$old); "$$go" build -C $$old

.PHONY: race fuzz sim sim-week sim-twice crashpoints outage torture hosts hostile mutations planted mutate test-packages
.PHONY: test-upgrade record-release untidy test-production production-up production-down test-kernel
.PHONY: salt-up salt-down integration integration-smoke integration-all integration-search search-up
.PHONY: bench bench-all bench-history bench-salt bench-sites

# The race detector needs cgo. The programs that tests build don't, so they share compiled packages with "make build".
race: needs-race #: run make test with the race detector, on PKG (./...); RUN, TESTFLAGS
	CGO_ENABLED=1 go test -race -vet=off -exec 'env CGO_ENABLED=0' -timeout 2h \
	  $(RUN_FILTER) $(TESTFLAGS) $(or $(PKG),./...)

fuzz: #: run every fuzz target in PKG (./...) for SECONDS (20)
	@set -e; count=0; packages=$$(go list $(or $(PKG),./...)); \
	for package in $$packages; do \
	  targets=$$(go test -list '^Fuzz' $$package); \
	  for target in $$(grep ^Fuzz <<< "$$targets"); do \
	    echo "$$package $$target"; count=$$((count + 1)); \
	    go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(or $(SECONDS),20)s -fuzzminimizetime 10x $$package; \
	  done; \
	done; \
	[ $$count -gt 0 ] || { echo "error: no fuzz targets in $(PKG)" >&2; exit 1; }

# Simulation

sim: #: simulate SEEDS (2000) clusters, starting at seed FROM (1); SEED=n prints one history; RUN
	@go test -tags system -list '$(firstword $(subst /, ,$(or $(value RUN),TestSim)))' ./integration/sim | grep -q ^Test || \
	  { echo "error: RUN matches no test, or the tests don't compile" >&2; exit 1; }
	set -o pipefail; \
	SIM_SEEDS=$(or $(SEEDS),2000) SIM_FROM=$(or $(FROM),1) $(if $(SEED),SIM_SEED=$(SEED) SIM_LOG=1) \
	  $(RUN_RIG) -timeout 4h -run '$(or $(value RUN),TestSim)' ./integration/sim | grep -vE '^=== |^ +--- PASS'

sim-week: #: simulate three nodes for HOURS (168, the most), with a fault in each hour; leaks show from 24; SEED (1)
	SIM_HOURS=$(or $(HOURS),168) SIM_SEED=$(or $(SEED),1) $(RUN_RIG) -timeout 3h -run TestWeek ./integration/sim

sim-twice: #: check whether SEEDS (10) seeds, starting at FROM (1), repeat exactly; SEED=n checks one
	SIM_TWICE=$(if $(SEED),1,$(or $(SEEDS),10)) SIM_FROM=$(or $(SEED),$(FROM),1) \
	  $(RUN_RIG) -timeout 1h -run TestSameSeedSameRun ./integration/sim

untidy: #: check the notifications of SEEDS (5000) fleets, starting at seed FROM (1); SEED=n explains a failure
	UNTIDY_SEEDS=$(or $(SEEDS),5000) UNTIDY_FROM=$(or $(FROM),1) UNTIDY_SEED=$(SEED) \
	  go test -count=1 -timeout 1h -run TestNothingFailsUnnoticed ./integration/untidy

# Faults in real processes

crashpoints: #: kill and pause processes at every crash point; SECONDS=60 takes a sample, SEED=n repeats a workload
	go test -tags crashpoints ./integration/crash/seams
	go run ./integration/crash/crashpoints $(if $(SECONDS),-seconds $(SECONDS)) $(if $(SEED),-seed $(SEED))

outage: #: kill nodes for five minutes while commands run, and pause wrappers after their grant
	SP_OUTAGE=300 SP_WRAPPER_STOP=90 $(RUN_RIG) -timeout 30m -run 'Outage|StoppedWrapper' ./integration/crash

torture: needs-root-system build #: break processes, networks and disks for SECONDS (600); SEED=n repeats a plan; JOBS
	go build -o bin/torture ./integration/torture
	bin/torture -seconds $(or $(SECONDS),600) $(if $(SEED),-seed $(SEED)) $(if $(JOBS),-jobs $(JOBS))

hosts: needs-root-system #: test DNS failures, new addresses, copied nodes, and slow links for SECONDS (60)
	SP_STEADY=$(or $(SECONDS),60) $(RUN_RIG) -timeout 30m ./integration/hosts

hostile: #: flood the nodes from one machine for at least SECONDS (60)
	SP_HOSTILE=$(or $(SECONDS),60) $(RUN_RIG) -timeout 30m ./integration/hostile

# Mutation tests

mutations: #: check that the tests catch each known bug; BUG=name tries one
	MUTATION=$(or $(BUG),all) $(RUN_RIG) -timeout 4h -run TestMutations ./integration/mutation

planted: mutations #: the same as mutations

mutate: #: make N (100) random changes from SEED (1), and list those no test catches; PKG="./fsm ./cluster"
	go run ./integration/mutation/random -n $(or $(N),100) -seed $(or $(SEED),1) $(PKG)

# Packages and upgrades

NEWEST_RELEASE = $(shell sed -n 's/^var Commits = .*"\(.*\)"}$$/\1/p' integration/released/released.go)
# Builds the programs of the commit OLD in the directory $$old/bin.
BUILD_RELEASE = set -eo pipefail; old=$$(mktemp -d); trap 'rm -rf "$$old"' EXIT; \
  git archive $(or $(OLD),$(NEWEST_RELEASE)) | tar -x -C $$old; \
  $(BUILD_OLD) -o bin/ $(call link_flags,0.0.0+$(or $(OLD),$(NEWEST_RELEASE))) $(PROGRAMS)

test-packages: needs-root-packages #: install, upgrade from OLD (the newest release) and purge; SHORT=1: no upgrade
	integration/packages/upgrade $(if $(filter 1,$(SHORT)),,$(or $(OLD),$(NEWEST_RELEASE)))

test-upgrade: #: upgrade a cluster node by node from OLD (the newest release); TESTFLAGS
	$(BUILD_RELEASE); \
	OLD_PROGRAMS=$$old/bin go test -tags system,upgrade -vet=off -count=1 -run TestUpgrade $(TESTFLAGS) ./integration/form

record-release: needs-root-system #: record what OLD (the newest release) stores, for integration/released
	$(BUILD_RELEASE); go build -o $$old/record ./integration/released/record; \
	unshare --pid --fork --kill-child --mount-proc --net --uts $$old/record $(or $(OLD),$(NEWEST_RELEASE)) $$old/bin \
	  '$(CURDIR)/integration/released/testdata/$(or $(OLD),$(NEWEST_RELEASE)).tar.zst'

# A virtual machine

test-kernel: needs-root-kernel #: test on Debian's kernel and systemd in qemu; RUN, OLD
	go run ./integration/kernel -programs='$(OLD)' -run='$(value RUN)'

# The deployment of docs/production.md

PRODUCTION_NEEDS = needs-root-packages-salt-production
RUN_PRODUCTION = SALT_VERSION=$(VERSION_SALT) $(RUN_RIG) -timeout 90m ./integration/production -programs='$(OLD)'

test-production: $(PRODUCTION_NEEDS) #: test docs/production.md; SCENE="role push", OLD, KEEP, REUSE, VERSION_SALT
	$(RUN_PRODUCTION) -scenes='$(SCENE)' -keep=$(or $(KEEP),0) -reuse=$(or $(REUSE),0)

production-up: $(PRODUCTION_NEEDS) #: set up that deployment and leave it running; BARE=1: only Salt; OLD, VERSION_SALT
	$(RUN_PRODUCTION) -keep -stop-after=$(if $(filter 1,$(BARE)),hosts,page)

production-down: #: delete its hosts
	@integration/production/hosts down

# Real Salt and search servers

# The tests read SALT_VERSION, so that name works here too.
VERSION_SALT ?= $(SALT_VERSION)

salt-up: needs-salt #: start two masters and six minions on loopback; ARGS="--version 3006 --minions 3"
	@integration/salt/rig.py up $(ARGS)

salt-down: #: stop them and delete their state; ARGS
	@integration/salt/rig.py down $(ARGS)

SALT_SELECTION = $(value RUN)$(PART)$(VERSION_SALT)

integration: #: test with real Salt, Alertmanager and SERVER (RUNS); only Salt: VERSION_SALT, PART, RUN; PARALLEL
	@.ci/needs salt $(if $(value RUN)$(PART),,powershell) $(if $(SALT_SELECTION),,root search)
	SALT_VERSION=$(VERSION_SALT) SALT_BENCH=$(SALT_BENCH) RUN='$(value RUN)' integration/salt/run $(PART)
ifeq ($(SALT_SELECTION),)
	program=$$(integration/form/alertmanager) && \
	  ALERTMANAGER=$$program $(RUN_RIG) -run Alertmanager ./integration/form
	SWITCH_DAY=1 $(RUN_RIG) ./integration/migration
	@$(MAKE) --no-print-directory integration-search SERVER=$(or $(SERVER),elasticsearch-8.19.5) RUNS=$(or $(RUNS),200)
endif

integration-smoke: #: test every target type on real Salt, and kill a leader and a master; VERSION_SALT
	@$(MAKE) --no-print-directory integration PART=faults RUN=TestSmokeOnSalt

integration-all: #: run the Salt tests on 3006, 3007 and 3008; PART, RUN, PARALLEL
	for version in 3006 3007 3008; do $(MAKE) integration VERSION_SALT=$$version || exit 1; done

integration-search: needs-root-search #: test RUNS (2000) runs on SERVER (all), such as elasticsearch-8.19.5
	SEARCH_SERVERS=$(or $(SERVER),all) SEARCH_RUNS=$(RUNS) \
	  $(RUN_RIG) -timeout 4h -run TestDocuments ./integration/search

search-up: needs-search #: run SERVER (elasticsearch-8.19.5) until Ctrl-C
	go run ./integration/search/up $(or $(SERVER),elasticsearch-8.19.5)

# Benchmarks

bench: #: run every Go benchmark in PKG (./...) once
	go test -run '^$$' -bench . -benchtime 200ms $(or $(PKG),./...)

OLD_BENCH = $(if $(OLD),bin/old-bench-$(OLD))
RUN_BENCH = go run ./integration/bench $(if $(OLD),-old $(OLD_BENCH)) $(BENCHFLAGS)

# The benchmarks of an older commit, which measure that commit's nodes and wrappers.
bin/old-bench-%:
	set -eo pipefail; old=$$(mktemp -d); trap 'rm -rf "$$old"' EXIT; git archive $* | tar -x -C $$old; \
	$(BUILD_OLD) -o '$(CURDIR)/$@' ./$$(cd $$old; find . -maxdepth 2 -type d -name bench)

.PRECIOUS: bin/old-bench-%

bench-all: build $(OLD_BENCH) #: measure whole nodes, also those of the commit OLD; BENCHFLAGS=-h lists options
	$(RUN_BENCH) all

bench-%: build $(OLD_BENCH) #: run one measurement, such as bench-ticks; N, OLD, BENCHFLAGS
	$(RUN_BENCH) $(if $(N),-n $(N)) $*

bench-history: build $(OLD_BENCH) #: measure a month of history, and a search in 2 GiB of output; OLD
	$(RUN_BENCH) history search

bench-sites: needs-root-system #: measure slow links, and count elections for SECONDS (1800); OLD (24376b6), RUN
	set -eo pipefail; old=$$(mktemp -d); trap 'rm -rf "$$old"' EXIT; \
	git archive $(or $(OLD),24376b6) | tar -x -C $$old; $(BUILD_OLD) ./cmd/saltpeter; \
	SP_SITES=$(or $(SECONDS),1800) OLD_PROGRAM=$$old/saltpeter \
	  $(RUN_RIG) -timeout 2h -run 'TestMeasureSites/$(value RUN)' ./integration/hosts

SALT_BENCHES = ThreeHundredJobsInOneSecond|SecondToCommandLatency|LargeFleet

bench-salt: #: measure starts on real Salt against Salt's own calls; OLD, RUN=LargeFleet/40, VERSION_SALT=3006
	set -eo pipefail; old=$$(mktemp -d); trap 'rm -rf "$$old"' EXIT; \
	$(if $(OLD),git archive $(OLD) | tar -x -C $$old; $(BUILD_OLD) -o bin/ $(PROGRAMS); export SALT_OLD=$$old/bin;) \
	$(MAKE) --no-print-directory integration SALT_BENCH=1 PART=jobs RUN='$(or $(value RUN),$(SALT_BENCHES))'
