package spawn

import (
	"os"
	"strings"
)

const (
	// oomScorePath is the file that sets how likely the kernel is to kill this process when memory runs out (OOM).
	oomScorePath = "/proc/self/oom_score_adj"
	// wrapperOOMScore makes the kernel kill almost any other process before the wrapper when memory runs out. If the
	// wrapper died, the results of its runs would be lost.
	wrapperOOMScore = "-900"
)

// lowerOOMScore protects the wrapper from the kernel's out-of-memory killer. It returns the wrapper's original score,
// so that commands can be given that score again. It returns "" if the score could not be changed.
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
