package fsm

// The state machine's rules are what it accepts, computes and writes. All nodes must follow the same ones at the same entry, also while
// their programs differ. So new rules begin with the entry of a command of their own, which changes nothing else. The leader sends it by
// itself once every member knows it; entries before it are applied as they always were, also when they are replayed.

// Rules1 begins the first rules after those of version 1.
type Rules1 struct{}

// Rules2 begins those after Rules1.
type Rules2 struct{}

// Rules3 begins those after Rules2.
type Rules3 struct{}

// Rules4 begins those after Rules3: a month of history. Snapshots have packed runs, output is dropped without its runs, and the limits of
// history that no file sets rise (state.setLimits).
type Rules4 struct{}

// Rules5 begins the rules after Rules4. They correct how job keys work together, such as uses, after and parameters.
type Rules5 struct{}

// AllRules gives the commands that begin rules, the newest last.
func AllRules() []Command { return []Command{&Rules1{}, &Rules2{}, &Rules3{}, &Rules4{}, &Rules5{}} }

// NewestRules gives the command that begins the newest rules.
func NewestRules() Command { return &Rules5{} }

// RulesOf gives the command that begins the rules of a code, as `since` tags have it.
func RulesOf(code Code) Command {
	for _, rules := range AllRules() {
		if rules.Code() >= code {
			return rules
		}
	}
	return NewestRules()
}

// Code gives the number of the command.
func (*Rules1) Code() Code { return CodeRules1 }

// Code gives the number of the command.
func (*Rules2) Code() Code { return CodeRules2 }

// Code gives the number of the command.
func (*Rules3) Code() Code { return CodeRules3 }

// Code gives the number of the command.
func (*Rules4) Code() Code { return CodeRules4 }

// Code returns the number of the command.
func (*Rules5) Code() Code { return CodeRules5 }

func (*Rules1) apply(*applier) any { return Done{} } // that it was used is what counts
func (*Rules2) apply(*applier) any { return Done{} }
func (*Rules3) apply(*applier) any { return Done{} }
func (*Rules4) apply(*applier) any { return Done{} }

func (*Rules5) apply(a *applier) any {
	a.touchWaitingRuns() // their order in the queues for resources may have changed
	return Done{}
}

// follows reports whether rules are active, by the command that begins them. Any later command does so too, since only who knows
// these rules knows it.
func (s *state) follows(rules Code) bool { return s.Used >= rules }

// use notes that a command was used, and begins the rules that come with it.
func (s *state) use(code Code) {
	owing, raised := s.follows(CodeRules3), s.follows(CodeRules4)
	hadRules5 := s.follows(CodeRules5)
	if s.Used = max(s.Used, code); !owing && s.follows(CodeRules3) {
		s.beginOwing()
	}
	if !raised && s.follows(CodeRules4) {
		s.setLimits()
	}
	if !hadRules5 && s.follows(CodeRules5) {
		s.countUsage()
	}
}

// Follows reports whether rules are active, by the command that begins them.
func (v *View) Follows(rules Code) bool { return v.s.follows(rules) }
