package member

import (
	"testing"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/keys"
)

// instanceOnlyCluster is a Cluster that knows only its instance ID.
type instanceOnlyCluster struct{ Cluster }

func (instanceOnlyCluster) InstanceID() string { return "self" }

// One of the join addresses may lead to the node itself, which always has the same key.
func TestJoinKeyMismatchIgnoresOwnResponse(t *testing.T) {
	own := joinResponseOrError{Instance: "self", Outcome: cluster.RetryLater}
	sameKey := joinResponseOrError{Instance: "b", Outcome: cluster.RetryLater}
	otherKey := joinResponseOrError{err: keys.ErrOtherKey}
	for name, test := range map[string]struct {
		responses []joinResponseOrError
		want      cluster.JoinOutcome
	}{
		"all others differ": {[]joinResponseOrError{own, otherKey, otherKey}, outcomeKeyMismatch},
		"one other differs": {[]joinResponseOrError{own, sameKey, otherKey}, cluster.RetryLater},
		"no others":         {[]joinResponseOrError{own}, cluster.RetryLater},
	} {
		m := &Membership{node: instanceOnlyCluster{}}
		verdict, reason := m.summarizeJoinResponses([]string{"a", "b", "c"}, test.responses)
		if verdict.Outcome != test.want {
			t.Errorf("%s: outcome = %q (%s), want %q", name, verdict.Outcome, reason, test.want)
		}
	}
}
