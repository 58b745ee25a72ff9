package sim

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// The seed determines every random value that this package draws, but the Go runtime is still nondeterministic. It
// randomizes the order of map iteration, of ready select cases and of simultaneous timers, and Raft's timeouts come
// from the same random source. Preemption, the garbage collector and goroutines in system calls also affect the order.
//
// To make runs repeatable, this file builds the simulation with a patched runtime. That runtime draws its random
// numbers from one counter, resets the counter for each synctest bubble, and never takes a processor away from a
// goroutine. The binary runs on one processor with garbage collection off, and crypto/rand is seeded too.

// runtimePatches maps files of package runtime to pairs of old and new text. Each old text must occur exactly once in
// its file.
var runtimePatches = map[string][][2]string{
	"rand.go": {
		{"	mp := getg().m\n	c := &mp.chacha8\n	for {\n",
			"	for {\n		if true {\n			return uint64(seededRand())<<32 | uint64(seededRand())\n" +
				"		}\n		mp := getg().m\n		c := &mp.chacha8\n"},
		{"	globalRand.state.Init(*seed)\n",
			"	for i := range seed {\n		seed[i] = 7\n	}\n	globalRand.state.Init(*seed)\n"},
		{"// rand32 is uint32(rand())", seededRandSource + "// rand32 is uint32(rand())"},
	},
	"select.go": {{"j := cheaprandn(uint32(norder + 1))",
		"j := uint32(uint64(seededRand()) * uint64(norder+1) >> 32)"}},
	"time.go": {{"t.rand = cheaprand()", "t.rand = seededRand()"}},
	"synctest.go": {{"func synctestRun(f func()) {\n",
		"func synctestRun(f func()) {\n	seededState = 7\n	getg().m.p.ptr().schedtick = 0\n"}},
	"proc.go": {{"func retake(now int64) uint32 {\n",
		"func retake(now int64) uint32 {\n	if now > 0 {\n		return 0\n	}\n"}},
}

const seededRandSource = `var seededState uint64

//go:nosplit
func seededRand() uint32 {
	seededState += 0xa0761d6478bd642f
	hi, lo := math.Mul64(seededState, seededState^0xe7037ed1a0b428db)
	return uint32(hi ^ lo)
}

`

// TestSameSeedSameRun checks that a seed produces the same history when it is run again. It tests SIM_TWICE seeds,
// starting at SIM_FROM. Each seed runs up to five times, until two of its histories are identical. The test rebuilds
// the Go runtime, so it is skipped unless SIM_TWICE is set.
func TestSameSeedSameRun(t *testing.T) {
	numSeeds, ok := numberFromEnv(t, "SIM_TWICE")
	if !ok {
		t.Skip("make sim-twice runs this")
	}
	if numSeeds == 0 {
		t.Fatal("SIM_TWICE must be at least 1")
	}
	firstSeed, ok := numberFromEnv(t, "SIM_FROM")
	if !ok {
		firstSeed = 1
	}
	t.Log("building with a patched Go runtime; the first time, this takes minutes")
	binary := buildDeterministicBinary(t)
	matchedFirstTry := 0
	for seed := firstSeed; seed < firstSeed+numSeeds; seed++ {
		histories := [][]byte{runSeedInSubprocess(t, binary, seed)}
		for len(histories) < 5 {
			next := runSeedInSubprocess(t, binary, seed)
			if containsHistory(histories, next) {
				break
			}
			t.Logf("seed %d: %s", seed, describeDifference(histories[0], next))
			histories = append(histories, next)
		}
		switch len(histories) {
		case 1:
			matchedFirstTry++
		case 5:
			t.Errorf("seed %d: five runs produced five different histories", seed)
		}
	}
	t.Logf("%d of %d seeds were the same run the second time", matchedFirstTry, numSeeds)
}

func containsHistory(histories [][]byte, next []byte) bool {
	for _, earlier := range histories {
		if bytes.Equal(earlier, next) {
			return true
		}
	}
	return false
}

func describeDifference(a, b []byte) string {
	linesA, linesB := strings.Split(string(a), "\n"), strings.Split(string(b), "\n")
	for i := range min(len(linesA), len(linesB)) {
		if linesA[i] != linesB[i] {
			return "line " + strconv.Itoa(i+1) + " of " + strconv.Itoa(len(linesA)) + " differs:\n" + linesA[i] +
				"\n" + linesB[i]
		}
	}
	return "one is longer"
}

// buildDeterministicBinary builds this package's tests with runtimePatches applied, and returns the path of the test
// binary.
func buildDeterministicBinary(t *testing.T) (binary string) {
	t.Helper()
	dir := t.TempDir()
	goroot, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for name, patches := range runtimePatches {
		path := filepath.Join(strings.TrimSpace(string(goroot)), "src", "runtime", name)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, patch := range patches {
			if n := bytes.Count(text, []byte(patch[0])); n != 1 {
				t.Fatalf("%s in Go version %s has %d occurrences of %q, want 1", name, runtime.Version(), n, patch[0])
			}
			text = bytes.Replace(text, []byte(patch[0]), []byte(patch[1]), 1)
		}
		overlay.Replace[path] = filepath.Join(dir, name)
		if err := os.WriteFile(overlay.Replace[path], text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := json.Marshal(overlay)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "overlay.json"), text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	binary = filepath.Join(dir, "sim.test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", filepath.Join(dir, "overlay.json"), "-c", "-o",
		binary, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build with the patched runtime: %v\n%s", err, out)
	}
	return binary
}

var historyLinePattern = regexp.MustCompile(`(?m)^ +\d+\.\d{3} .*\n`)

// runSeedInSubprocess runs TestSim from binary for a single seed and returns the history lines that it printed.
func runSeedInSubprocess(t *testing.T, binary string, seed uint64) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.count=1", "-test.run", "^TestSim$")
	cmd.Env = append(os.Environ(), "SIM_ALIKE=1", "SIM_LOG=1", "SIM_SEED="+strconv.FormatUint(seed, 10),
		"GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1")
	out, err := cmd.CombinedOutput()
	lines := bytes.Join(historyLinePattern.FindAll(out, -1), nil)
	if err != nil || len(lines) == 0 {
		t.Errorf("seed %d failed or printed no history: %v\n%s", seed, err, out)
	}
	return lines
}
