package grep

import "github.com/syscollective/saltpeter"

// Lines decides which lines are found, as a Pattern does.
type Lines interface {
	May(lines []byte) bool
	Match(line []byte) bool
}

// Scan is one pass over stored output. All its functions are called by the goroutine that asked for it.
type Scan struct {
	Lines Lines
	// Lowest and Highest are the numbers of the first and the last run to read.
	Lowest, Highest uint64
	// Wants says whether a run's output is still of interest. It is called very often.
	Wants func(run uint64) bool
	// Found gets the matching lines, in no particular order.
	Found func(Line)
	// Passed is told that all lines of runs with higher numbers have been found, and says whether to continue. It is first called when
	// the scan is able to begin, and last with 0.
	Passed func(run uint64) bool
}

// Line is a line that was found.
type Line struct {
	Ref      saltpeter.TargetRef
	AtMillis int64     // since the command started
	Order    [2]uint64 // later lines of the same output compare higher
	Text     []byte    // valid during the call only
}
