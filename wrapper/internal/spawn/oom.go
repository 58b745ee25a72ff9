package spawn

import (
	"cmp"
	"os"
	"strings"

	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	// oomScorePath is the file that sets how likely the kernel is to kill this process when memory runs out (OOM).
	oomScorePath = "/proc/self/oom_score_adj"
	// wrapperOOMScore makes the kernel kill almost any other process before the wrapper when memory runs out. If the
	// wrapper died, the results of its runs would be lost.
	wrapperOOMScore = "-900"
	// oomScoreEnv passes the minion's score on to a wrapper's successors, which inherit the lowered one. Like all
	// variables with that prefix, it doesn't reach commands.
	oomScoreEnv = wire.MinionEnvPrefix + "OOM_SCORE"
)

// lowerOOMScore protects the wrapper from the kernel's out-of-memory killer. It returns the score for commands, or ""
// if they can keep the wrapper's.
func lowerOOMScore(isSuccessor bool) (commandScore string) {
	found, err := os.ReadFile(oomScorePath)
	if err != nil || os.WriteFile(oomScorePath, []byte(wrapperOOMScore), 0) != nil {
		return ""
	}
	commandScore = findMinionOOMScore(strings.TrimSpace(string(found)), isSuccessor)
	_ = os.Setenv(oomScoreEnv, commandScore) // the name and the value are valid
	return commandScore
}

// findMinionOOMScore returns the score of the process that started the first wrapper, given this wrapper's own.
func findMinionOOMScore(own string, isSuccessor bool) string {
	if isSuccessor && own == wrapperOOMScore {
		return cmp.Or(os.Getenv(oomScoreEnv), "0") // older wrappers don't pass it on
	}
	return own
}
