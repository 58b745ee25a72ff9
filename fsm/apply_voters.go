package fsm

// MinVotersWithReserve is the smallest number of voters with which a cluster survives the loss of one.
const MinVotersWithReserve = 3

// SetVoters is the command that records how many voters the cluster has. Raft knows only their present number.
type SetVoters struct {
	Count int `cbor:"1,keyasint,omitempty"`
}

// Code implements [Command].
func (*SetVoters) Code() Code { return CodeSetVoters }

func (c *SetVoters) apply(a *applier) any {
	if c.Count >= MinVotersWithReserve {
		a.s.ShrunkMillis = 0
	} else if a.s.Voters >= MinVotersWithReserve {
		a.s.ShrunkMillis = a.env.Millis
	}
	a.s.Voters = c.Count
	return Done{}
}

// VoterCount returns the recorded number of voters, which is 0 before Rules9. If the cluster has had three voters and
// now has fewer, shrunkMillis says since when. Otherwise it is 0.
func (v *View) VoterCount() (count int, shrunkMillis int64) { return v.s.Voters, v.s.ShrunkMillis }
