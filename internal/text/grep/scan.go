package grep

import "github.com/syscollective/saltpeter/internal/model"

// LineMatcher decides which lines of output match a search. Pattern implements it.
type LineMatcher interface {
	// MayMatch reports whether any of the lines might match. It is a quick check that can give false positives, but
	// never false negatives.
	MayMatch(lines []byte) bool
	Match(line []byte) bool
}

// ScanRequest describes one search through the stored output of runs. All its callbacks run on the goroutine that
// started the search.
type ScanRequest struct {
	Matcher LineMatcher
	// MinRun and MaxRun are the inclusive range of run numbers to read.
	MinRun, MaxRun uint64
	// WantsRun reports whether a run's output is still needed. It is called very often.
	WantsRun func(run uint64) bool
	// OnMatch is called for each matching line, in no particular order.
	OnMatch func(MatchedLine)
	// OnProgress is called once all matches in the runs above runNum have been found. It returns false to stop the
	// scan. The first call happens when the scan is ready to start, and the last call passes 0.
	OnProgress func(runNum uint64) bool
}

// MatchedLine is a line of output that matched.
type MatchedLine struct {
	Ref           model.TargetRef
	ElapsedMillis int64     // milliseconds since the command started
	SortKey       [2]uint64 // sort key; greater for later lines of the same output
	Text          []byte    // valid only during the callback
}
