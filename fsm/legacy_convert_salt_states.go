package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// A failure from before Rules6 doesn't name its Salt states, so the same states would count as new when they fail
// again. Apply can't read stored output, which a node may lack. The leader does, and sends the states with Rules7.

// failedSaltStates holds the sorted hashes of the states that failed on one target.
type failedSaltStates struct {
	Ref    model.TargetRef `cbor:"1,keyasint"`
	Hashes []uint32        `cbor:"2,keyasint"`
}

// maxUpgradedSaltStates keeps Rules7 within one log entry.
const maxUpgradedSaltStates = 10_000

// NewRules7 returns a Rules7 command with the Salt states of the open failures. A failure that it leaves out, because
// the output is gone or the command is full, is reported once more.
func (st *Store) NewRules7() *Rules7 {
	view := st.View()
	command := &Rules7{}
	room := maxUpgradedSaltStates
	for _, name := range slices.All(view.s.jobs.Keys()) {
		for _, failure := range view.OpenFailures(name) {
			r, ok := view.s.runs.Get(failure.Run)
			if !ok || view.s.definitionOfRun(r).Function == "" {
				continue
			}
			i, isTarget := r.findMachine(failure.Machine)
			if !isTarget {
				continue
			}
			if hashes := st.readFailedSaltStates(r, i); len(hashes) > 0 && len(hashes) <= room {
				command.FailedStates = append(command.FailedStates, failedSaltStates{r.targetRef(i), hashes})
				room -= len(hashes)
			}
		}
	}
	return command
}

func (st *Store) readFailedSaltStates(r *run, i uint32) (hashes []uint32) {
	output := make([]byte, r.targetAt(i).StoredBytes)
	n, _ := st.Output().ReadAt(outlog.Key{Run: r.outputStoreKey(), Target: i}, output, 0)
	for _, line := range slices.All(strings.Split(string(output[:n]), "\n")) {
		if hash, isFailure := hashFailedState(line[:min(len(line), maxStateLineBytes)]); isFailure {
			hashes = append(hashes, hash)
		}
	}
	return unionOfSorted(hashes, nil)
}

// addMissingSaltStates stores the states in the target's problem, if that has none.
func (s *state) addMissingSaltStates(failed failedSaltStates) {
	r, ok := s.runs.Get(failed.Ref.Run)
	if !ok || failed.Ref.Target >= r.numTargets() {
		return
	}
	j := s.mutableJob(r.Job)
	j.mutableProblems()
	p := j.findProblem(problemFailed, r.targetAt(failed.Ref.Target).machineName())
	if p == nil || p.Ref != failed.Ref || len(p.SaltStates) > 0 {
		return
	}
	p.SaltStates = failed.Hashes
	if p.Marked {
		p.MarkedSaltStates = failed.Hashes
	}
}
