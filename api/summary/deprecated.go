package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Scene is the former name of [Summarizer].
//
// Deprecated: Use [Summarizer].
type Scene = Summarizer

// Maker is the former name of [Service].
//
// Deprecated: Use [Service].
type Maker = Service

// Typed is the former name of [SearchTerms].
//
// Deprecated: Use [SearchTerms].
type Typed = SearchTerms

// WordsOf is the former name of [ParseSearchTerms].
//
// Deprecated: Use [ParseSearchTerms].
func WordsOf(text string) SearchTerms {
	return ParseSearchTerms(text)
}

// In is the former name of [SearchTerms.Match].
//
// Deprecated: Use [SearchTerms.Match].
func (words SearchTerms) In(text string) bool {
	return words.Match(text)
}

// Alike is the former name of [Summarizer.MachinesInSameGroup].
//
// Deprecated: Use [Summarizer.MachinesInSameGroup].
func (s *Summarizer) Alike(ctx context.Context, id, machine, query string) ([]string, error) {
	return s.MachinesInSameGroup(ctx, id, machine, query)
}

// Keep is the former name of [Service.RefreshIndex].
//
// Deprecated: Use [Service.RefreshIndex].
func (s *Service) Keep(ctx context.Context) error {
	return s.RefreshIndex(ctx)
}

// Next is the former name of [Summarizer.NextStartTimes].
//
// Deprecated: Use [Summarizer.NextStartTimes].
func (s *Summarizer) Next(ctx context.Context, jobs []*saltpeter.JobStatus) ([]api.Time, error) {
	return s.NextStartTimes(ctx, jobs)
}

// FailedOn is the former name of [FailedMachinesOfRun].
//
// Deprecated: Use [FailedMachinesOfRun].
func FailedOn(v View, r *saltpeter.Run) []string {
	return FailedMachinesOfRun(v, r)
}

// Covers is the former name of [Summarizer.MaintenanceCoverage].
//
// Deprecated: Use [Summarizer.MaintenanceCoverage].
func (s *Summarizer) Covers(ctx context.Context, windows []saltpeter.Window) (api.Covers, []string) {
	return s.MaintenanceCoverage(ctx, windows)
}

// Names is the former name of [Summarizer.SearchNames].
//
// Deprecated: Use [Summarizer.SearchNames].
func (s *Summarizer) Names(ctx context.Context, text string) (api.Names, error) {
	return s.SearchNames(ctx, text)
}

// Frame is the former name of [Summarizer.PageHeaderStatus].
//
// Deprecated: Use [Summarizer.PageHeaderStatus].
func (s *Summarizer) Frame(ctx context.Context, group string) api.Frame {
	return s.PageHeaderStatus(ctx, group)
}

// PassesTarget is the former name of [RunQuery.MatchesMachine].
//
// Deprecated: Use [RunQuery.MatchesMachine].
func (q *RunQuery) PassesTarget(machine string, state saltpeter.TargetState) bool {
	return q.MatchesMachine(machine, state)
}

// Passes is the former name of [RunQuery.MatchesRun].
//
// Deprecated: Use [RunQuery.MatchesRun].
func (q *RunQuery) Passes(v View, r *saltpeter.Run) bool {
	return q.MatchesRun(v, r)
}

// At is the former name of [Service.SummarizerFor].
//
// Deprecated: Use [Service.SummarizerFor].
func (s *Service) At(v View) *Summarizer {
	return s.SummarizerFor(v)
}

// WhereFailing is the former name of [FindFailingMachines].
//
// Deprecated: Use [FindFailingMachines].
func WhereFailing(v View, job string) (run string, machines []string, err error) {
	return FindFailingMachines(v, job)
}

// Commands is the former name of [Summarizer.RecentExecRuns].
//
// Deprecated: Use [Summarizer.RecentExecRuns].
func (s *Summarizer) Commands(ctx context.Context) []api.JobStart {
	return s.RecentExecRuns(ctx)
}

// HasCommands is the former name of [Summarizer.HasExecRuns].
//
// Deprecated: Use [Summarizer.HasExecRuns].
func (s *Summarizer) HasCommands() bool {
	return s.HasExecRuns()
}

// KnownOf is the former name of [KnownFailureOf].
//
// Deprecated: Use [KnownFailureOf].
func KnownOf(k *saltpeter.KnownFailure) *api.Known {
	return KnownFailureOf(k)
}

// Contact is the former name of [LeaderContact].
//
// Deprecated: Use [LeaderContact].
type Contact = LeaderContact

// Matcher is the former name of [TargetMatcher].
//
// Deprecated: Use [TargetMatcher].
type Matcher = TargetMatcher

// Impact is the former name of [Summarizer.MaintenanceImpact].
//
// Deprecated: Use [Summarizer.MaintenanceImpact].
func (s *Summarizer) Impact(ctx context.Context, windows []saltpeter.Window) api.Impact {
	return s.MaintenanceImpact(ctx, windows)
}

// Messages is the former name of [Summarizer.GroupOutputLines].
//
// Deprecated: Use [Summarizer.GroupOutputLines].
func (s *Summarizer) Messages(ctx context.Context, search Search) (api.Messages, error) {
	return s.GroupOutputLines(ctx, search)
}

// NewLines is the former name of [Summarizer.NewOutputSinceLastSuccess].
//
// Deprecated: Use [Summarizer.NewOutputSinceLastSuccess].
func (s *Summarizer) NewLines(ctx context.Context, run, machine string) (api.NewLines, error) {
	return s.NewOutputSinceLastSuccess(ctx, run, machine)
}

// Plan is the former name of [Summarizer.ForecastRuns].
//
// Deprecated: Use [Summarizer.ForecastRuns].
func (s *Summarizer) Plan(ctx context.Context, from, to time.Time, filter JobFilter) (api.Plan, error) {
	return s.ForecastRuns(ctx, from, to, filter)
}
