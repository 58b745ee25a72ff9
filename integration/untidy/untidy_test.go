package untidy

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const defaultSeeds = 300

// seedsOfFixedFaults holds higher seeds that have found faults in the product or the checker. They get no further jobs,
// which would change their histories.
var seedsOfFixedFaults = []uint64{
	405, 423, 889, 1680, 2559, 2814, 2962, 3322, 3765, 10147, 12633, 13213, 13952, 16484,
	5227, 5325, 5706, 5920, 6048, 6942, 7845, 9246, 9612, 10008, 10434, 12996, 13923, 14282, 14343, 15345, 16950,
	17280, 19070, 19092, 19626, 19670, 5501, 9040, 9170, 9015, 18071,
}

func numberFromEnv(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	number, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return number
}

// Every fourth seed begins under Rules5, and activates the newest rules while its jobs are running.
func TestNothingFailsUnnoticed(t *testing.T) {
	first := numberFromEnv(t, "UNTIDY_FROM", 1)
	count := numberFromEnv(t, "UNTIDY_SEEDS", defaultSeeds)
	single := numberFromEnv(t, "UNTIDY_SEED", 0)
	if single != 0 {
		first, count = single, 1
	}

	if count == 0 {
		t.Fatal("UNTIDY_SEEDS must be at least 1")
	}

	var seeds []uint64
	for seed := first; seed < first+count; seed++ {
		seeds = append(seeds, seed)
	}
	if count == defaultSeeds {
		seeds = append(seeds, seedsOfFixedFaults...)
	}

	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			when := upgradeFirst
			if seed%4 == 0 {
				when = upgradeMidway
			}
			w := newWorld(t, seed, when)
			switch {
			case slices.Contains(seedsOfFixedFaults, seed):
			case seed%7 == 1:
				w.addHealthyJob()
			case seed%7 == 2:
				w.addSingleMachineJob()
			case seed%7 == 3:
				w.addWaitingJob()
			}

			violations := findViolations(w.run())

			for _, v := range violations {
				t.Errorf("make untidy SEED=%d: %s", seed, v)
				if single != 0 {
					t.Log(w.describe(v.job, v.at))
				}
			}
		})
	}
}

// Rules5 keeps one alert for each job and has no record of a start, so the checker must find each of these faults
// there.
func TestCheckerRejectsRules5(t *testing.T) {
	const maxSeeds = 2000
	unbroken := []rule{ruleReported, ruleTrueRecovery, ruleBounded, ruleAfterOnly, ruleRetryNotStale}

	for seed := uint64(1); seed <= maxSeeds && len(unbroken) > 0; seed++ {
		for _, v := range findViolations(newWorld(t, seed, upgradeNever).run()) {
			if i := slices.Index(unbroken, v.rule); i >= 0 {
				t.Logf("seed %d: %s", seed, v)
				unbroken = slices.Delete(unbroken, i, i+1)
			}
		}
	}

	if len(unbroken) > 0 {
		t.Errorf("no violation of %q in %d seeds", unbroken, maxSeeds)
	}
}

func TestCheckerImportsNothingFromProduct(t *testing.T) {
	paths, err := filepath.Glob("check_*_test.go")
	if err != nil || len(paths) == 0 {
		t.Fatalf("the checker's files are %v: %v", paths, err)
	}

	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, imported := range file.Imports {
			if strings.Contains(imported.Path.Value, "saltpeter") {
				t.Errorf("%s imports %s", path, imported.Path.Value)
			}
		}
	}
}
