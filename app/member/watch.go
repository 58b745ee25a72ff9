package member

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// doubtAfter is how long a member hears of no leader before it asks the others whether it still is one.
const doubtAfter = 5 * time.Second

// watchMembership notes the first entry of the log, looks for rivals, and finds out whether this node was removed.
func (m *Membership) watchMembership(ctx context.Context) error {
	var looked time.Time
	for sleep.For(ctx, requestEvery) {
		if !m.identity().Log {
			if err := m.noteLog(); err != nil {
				return err
			}
		}
		if time.Since(looked) > rivalsEvery {
			m.lookForRivals(ctx)
			looked = time.Now()
		}
		if !m.doubtful() {
			m.setProblem("")
			continue
		}
		silent := m.node.Status().Silent != ""
		v, why := m.requestJoin(ctx)
		if v.Outcome == cluster.Removed {
			return m.become(func(id *identity) error {
				id.Removed = v.Reason
				return nil
			})
		}
		if v.Outcome == otherKey {
			m.setProblem(why)
		}
		// A node whose address was not confirmed when it asked is refused as well, and knows better why.
		if v.Outcome == cluster.Refused && !silent && m.node.Status().Silent == "" && m.setProblem(why) {
			m.o.Log.Error("the cluster does not accept this node as a member", "reason", why)
		}
	}
	return nil
}

// doubtful says whether something speaks for this node being no member any more.
func (m *Membership) doubtful() bool {
	st := m.node.Status()
	if len(st.Members) > 0 && !slices.ContainsFunc(st.Members, func(m cluster.Member) bool { return m.Self }) {
		return true
	}
	return st.Silent != "" || time.Since(m.started) > doubtAfter && (!st.ContactKnown || st.ContactAge > doubtAfter)
}
