package member

// Standing is the former name of [MemberState].
//
// Deprecated: Use [MemberState].
type Standing = MemberState

// Registrar is the former name of [Admitter].
//
// Deprecated: Use [Admitter].
type Registrar = Admitter

// Rivals is the former name of [Membership.DuplicateClusters].
//
// Deprecated: Use [Membership.DuplicateClusters].
func (m *Membership) Rivals() map[string]string {
	return m.DuplicateClusters()
}
