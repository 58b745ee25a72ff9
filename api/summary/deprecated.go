package summary

import (
	"context"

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
