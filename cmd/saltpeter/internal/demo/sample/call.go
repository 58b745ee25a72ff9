package sample

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

const day = 24 * time.Hour

const (
	// fullDiskMachine is the sample machine whose disk fills up.
	fullDiskMachine = "db-02"
	// fullDiskAge is how long before the demo's start the disk of fullDiskMachine filled up.
	fullDiskAge = 3 * time.Hour
)

// SimulatedProgramCall is one execution of a simulated program.
type SimulatedProgramCall struct {
	Program string
	Args    []string
	Machine string
	Time    time.Time // in the schedules' time zone
	// DemoStart is when the sample history ends. The incidents in the history are placed relative to it.
	DemoStart time.Time
	// DiskCleaned is true if an earlier call has freed the full disk (see [ProgramResult.CleansDisk]).
	DiskCleaned bool

	random *rand.Rand
}

// ProgramResult is the outcome of a simulated program: its output, duration and exit code.
type ProgramResult struct {
	Lines      []string
	Duration   time.Duration
	ExitCode   int
	CleansDisk bool // the call has freed the full disk
}

// TimeUntilLine returns the time from the program's start until it prints line i. The lines are spread evenly over the
// program's duration, and the last one comes at the end.
func (r ProgramResult) TimeUntilLine(i int) time.Duration {
	if len(r.Lines) < 2 {
		return r.Duration
	}
	return r.Duration * time.Duration(i) / time.Duration(len(r.Lines)-1)
}

// ProgramNames returns the names of the simulated programs.
func ProgramNames() []string { return slices.Sorted(maps.Keys(programs)) }

// Simulate computes the program's output, duration and exit code. It has no side effects, and the same call always
// gives the same result.
func (c SimulatedProgramCall) Simulate() ProgramResult {
	program, ok := programs[c.Program]
	if !ok {
		return ProgramResult{Lines: []string{c.Program + ": not found"}, ExitCode: 127}
	}

	// Seed the random numbers from the call, so that the result is repeatable.
	seed := fnv.New64a()
	fmt.Fprint(seed, c.Program, c.Machine)
	c.random = rand.New(rand.NewPCG(seed.Sum64(), uint64(c.Time.Unix())))
	return program(&c)
}

// succeed returns a successful result with the given output. It randomly varies the given duration by up to 8%.
func (c *SimulatedProgramCall) succeed(usual time.Duration, lines ...string) ProgramResult {
	perMille := c.randomBetween(920, 1080)
	return ProgramResult{Lines: lines, Duration: usual * time.Duration(perMille) / 1000}
}

// fail is like succeed, but returns a result with the given exit code.
func (c *SimulatedProgramCall) fail(exitCode int, usual time.Duration, lines ...string) ProgramResult {
	result := c.succeed(usual, lines...)
	result.ExitCode = exitCode
	return result
}

// randomBetween returns a random number from low to high, inclusive.
func (c *SimulatedProgramCall) randomBetween(low, high int) int {
	return low + c.random.IntN(high-low+1)
}

// firstArg returns the first argument, or "" if there is none.
func (c *SimulatedProgramCall) firstArg() string {
	if len(c.Args) == 0 {
		return ""
	}
	return c.Args[0]
}

// timeBeforeDemoStart returns the time from this simulated program call until the demo starts. It is positive for a
// call in the sample history, and negative for a call in the running demo.
func (c *SimulatedProgramCall) timeBeforeDemoStart() time.Duration { return c.DemoStart.Sub(c.Time) }

// isInPastPeriod reports whether this call takes place during a given period of the demo's simulated history. For
// example, with ago = 9h and length = 1h, the period begins 9 hours before the demo starts and lasts 1 hour.
func (c *SimulatedProgramCall) isInPastPeriod(ago, length time.Duration) bool {
	return c.timeBeforeDemoStart() <= ago && c.timeBeforeDemoStart() > ago-length
}

func (c *SimulatedProgramCall) isDiskFull() bool {
	return c.Machine == fullDiskMachine && c.timeBeforeDemoStart() <= fullDiskAge && !c.DiskCleaned
}

// progressLines returns steps+1 lines of output that count from 0 to total in equal steps. The format string receives
// the current count and the total, as in "%d of %d GB copied".
func progressLines(format string, steps, total int) []string {
	lines := make([]string, steps+1)
	for i := range lines {
		lines[i] = fmt.Sprintf(format, total*i/steps, total)
	}
	return lines
}
