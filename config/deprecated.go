package config

import (
	"net/netip"

	"github.com/syscollective/saltpeter"
)

// Exposed is the former name of [Node.SecurityWarnings].
//
// Deprecated: Use [Node.SecurityWarnings].
func (n *Node) Exposed(s saltpeter.Settings) []saltpeter.Problem {
	return n.SecurityWarnings(s)
}

// Effective is the former name of [ListenAddresses].
//
// Deprecated: Use [ListenAddresses].
func Effective(n Node, s saltpeter.Settings) ListenerAddresses {
	return ListenAddresses(n, s)
}

// AddTarget is the former name of [Result.AddTargetsProblem].
//
// Deprecated: Use [Result.AddTargetsProblem].
func (r *Result) AddTarget(job, level, message, hint string) {
	r.AddTargetsProblem(job, level, message, hint)
}

// AddMaintained is the former name of [Result.AddMaintenanceProblem].
//
// Deprecated: Use [Result.AddMaintenanceProblem].
func (r *Result) AddMaintained(machine, level, message, hint string) {
	r.AddMaintenanceProblem(machine, level, message, hint)
}

// AddCertificate is the former name of [Result.AddCertificateProblem].
//
// Deprecated: Use [Result.AddCertificateProblem].
func (r *Result) AddCertificate(level, message, hint string) {
	r.AddCertificateProblem(level, message, hint)
}

// AddSettings is the former name of [Result.AddSettingsProblem].
//
// Deprecated: Use [Result.AddSettingsProblem].
func (r *Result) AddSettings(level, message, hint string) {
	r.AddSettingsProblem(level, message, hint)
}

// Locate is the former name of [Node.DetectAdvertiseAddress].
//
// Deprecated: Use [Node.DetectAdvertiseAddress].
func (n *Node) Locate(localAddrs []netip.Addr, lookup func(host string) ([]string, error)) {
	n.DetectAdvertiseAddress(localAddrs, lookup)
}

// News is the former name of [CondenseProblems].
//
// Deprecated: Use [CondenseProblems].
func News(problems []saltpeter.Problem) []saltpeter.Problem {
	return CondenseProblems(problems)
}

// WrapperDefaults is the former name of [ApplyWrapperDefaults].
//
// Deprecated: Use [ApplyWrapperDefaults].
func WrapperDefaults(s *saltpeter.Settings, j *saltpeter.Job) error {
	return ApplyWrapperDefaults(s, j)
}

// AdvertiseNode is the former name of [Node.AdvertiseHostPort].
//
// Deprecated: Use [Node.AdvertiseHostPort].
func (n *Node) AdvertiseNode(lookup func(host string) ([]string, error)) (string, error) {
	return n.AdvertiseHostPort(lookup)
}

// Override is the former name of [Node.ApplySearchOverrides].
//
// Deprecated: Use [Node.ApplySearchOverrides].
func (n Node) Override(s saltpeter.Settings) saltpeter.Settings {
	return n.ApplySearchOverrides(s)
}

// Source is the former name of [Node.SettingSource].
//
// Deprecated: Use [Node.SettingSource].
func (n *Node) Source(flag string) string {
	return n.SettingSource(flag)
}

// Listen is the former name of [ListenerAddresses].
//
// Deprecated: Use [ListenerAddresses].
type Listen = ListenerAddresses

// Counts is the former name of [ResultCounts].
//
// Deprecated: Use [ResultCounts].
type Counts = ResultCounts
