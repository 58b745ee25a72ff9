package fsm

// Rules older than Rules9 exist only to replay what earlier releases have stored. A leader raises such a state to these
// minimum rules before it does anything else, so code outside this package never checks for them.

// MinimumCode is the highest command code of the minimum rules. Every program that can share a cluster with this one
// supports it.
const MinimumCode = CodeSetVoters

// HasMinimumRules reports whether the cluster has activated the minimum rules. An empty state has not.
func (v *View) HasMinimumRules() bool { return v.s.rulesActive(CodeRules9) }

// CommandsForMinimumRules returns the commands that activate the minimum rules, in the order to commit them.
func (st *Store) CommandsForMinimumRules() []Command {
	// Later rules include the earlier ones, but not the data that Rules7 carries.
	if !st.View().RulesActive(CodeRules7) {
		if rules7 := st.NewRules7(); len(rules7.FailedStates) > 0 {
			return []Command{rules7, &Rules9{}}
		}
	}
	return []Command{&Rules9{}}
}
