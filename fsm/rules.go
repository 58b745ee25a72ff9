package fsm

// The state machine's rules determine what it accepts, computes and writes. All nodes must apply each entry under the
// same rules, even while they run different versions. Each new set of rules is therefore activated by its own command,
// which changes nothing else. The leader proposes that command automatically once every member supports it. Earlier
// entries are always applied under the old rules, including when the log is replayed.

// Rules1 activates the first set of rule changes after version 1.
type Rules1 struct{}

// Rules2 activates the rule changes that follow Rules1.
type Rules2 struct{}

// Rules3 activates the rule changes that follow Rules2, including the tracking of open failures per machine.
type Rules3 struct{}

// Rules4 activates the rule changes that follow Rules3, which allow a month of history. Snapshots contain packed runs,
// output can be deleted without deleting its run, and the default history limits rise (see state.updateLimits).
type Rules4 struct{}

// Rules5 activates the rule changes that follow Rules4. They fix how job keys such as uses, after and parameters work
// in combination.
type Rules5 struct{}

// AllRules returns the commands that activate rules, oldest first.
func AllRules() []Command { return []Command{&Rules1{}, &Rules2{}, &Rules3{}, &Rules4{}, &Rules5{}} }

// NewestRules returns the command that activates the newest rules.
func NewestRules() Command { return &Rules5{} }

// RulesOf returns the command that activates the rules that include code, as used in `since` struct tags.
func RulesOf(code Code) Command {
	for _, rules := range AllRules() {
		if rules.Code() >= code {
			return rules
		}
	}
	return NewestRules()
}

// Code implements [Command].
func (*Rules1) Code() Code { return CodeRules1 }

// Code implements [Command].
func (*Rules2) Code() Code { return CodeRules2 }

// Code implements [Command].
func (*Rules3) Code() Code { return CodeRules3 }

// Code implements [Command].
func (*Rules4) Code() Code { return CodeRules4 }

// Code implements [Command].
func (*Rules5) Code() Code { return CodeRules5 }

// These commands have nothing to do, because Store.applyCommand has already recorded their code.
func (*Rules1) apply(*applier) any { return Done{} }
func (*Rules2) apply(*applier) any { return Done{} }
func (*Rules3) apply(*applier) any { return Done{} }
func (*Rules4) apply(*applier) any { return Done{} }

func (*Rules5) apply(a *applier) any {
	a.wakeAllWaitingRuns() // the new rules may change their order in the resource queues
	return Done{}
}

// follows reports whether the rules with the given command code are active. Any command with a higher code also
// activates them, because every version that supports such a command also supports these rules.
func (s *state) follows(rules Code) bool { return s.HighestCode >= rules }

// recordCode records that a command with this code was applied, and initializes the state for any rules that this
// activates.
func (s *state) recordCode(code Code) {
	hadRules3 := s.follows(CodeRules3)
	hadRules4 := s.follows(CodeRules4)
	hadRules5 := s.follows(CodeRules5)
	s.HighestCode = max(s.HighestCode, code)
	if !hadRules3 && s.follows(CodeRules3) {
		s.rebuildOpenFailures()
	}
	if !hadRules4 && s.follows(CodeRules4) {
		s.updateLimits()
	}
	if !hadRules5 && s.follows(CodeRules5) {
		s.rebuildUsage()
	}
}

// Follows reports whether the rules with the given command code, such as CodeRules3, are active.
func (v *View) Follows(rules Code) bool { return v.s.follows(rules) }
