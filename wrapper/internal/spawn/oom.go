package spawn

import (
	"os"
	"strings"
)

const (
	oomScorePath = "/proc/self/oom_score_adj"
	// wrapperOOMScore makes the OOM killer choose almost any other process first, because a run's result is lost if its
	// wrapper dies.
	wrapperOOMScore = "-900"
)

// lowerOOMScore lowers the wrapper's own OOM score, and returns the original score, which commands should get. It
// returns "" if the score could not be changed.
func lowerOOMScore() (original string) {
	b, err := os.ReadFile(oomScorePath)
	if err != nil {
		return ""
	}
	original = strings.TrimSpace(string(b))
	if os.WriteFile(oomScorePath, []byte(wrapperOOMScore), 0) != nil {
		return "" // nothing to restore
	}
	return original
}
