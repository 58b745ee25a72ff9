package server

import (
	"context"
	"net/http"
	"net/url"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// Visit is the former name of [PageRequest].
//
// Deprecated: Use [PageRequest].
type Visit = PageRequest

// Visit is the former name of [Server.AuthorizePage].
//
// Deprecated: Use [Server.AuthorizePage].
func (s *Server) Visit(w http.ResponseWriter, r *http.Request, origin Origin, need Need) (*PageRequest, error) {
	return s.AuthorizePage(w, r, origin, need)
}

// Who is the former name of [PageRequest.Caller].
//
// Deprecated: Use [PageRequest.Caller].
func (p *PageRequest) Who() api.Who {
	return p.Caller()
}

// Look is the former name of [PageRequest.Summarizer].
//
// Deprecated: Use [PageRequest.Summarizer].
func (p *PageRequest) Look(ctx context.Context) (*summary.Summarizer, error) {
	return p.Summarizer(ctx)
}

// Stream is the former name of [PageRequest.BeginStream].
//
// Deprecated: Use [PageRequest.BeginStream].
func (p *PageRequest) Stream() (release func(), err error) {
	return p.BeginStream()
}

// Ended is the former name of [PageRequest.TokenInvalidated].
//
// Deprecated: Use [PageRequest.TokenInvalidated].
func (p *PageRequest) Ended() bool {
	return p.TokenInvalidated()
}

// Failed is the former name of [PageRequest.FailedMachines].
//
// Deprecated: Use [PageRequest.FailedMachines].
func (p *PageRequest) Failed(ctx context.Context, run string) ([]string, error) {
	return p.FailedMachines(ctx, run)
}

// StartAgain is the former name of [PageRequest.RerunFailed].
//
// Deprecated: Use [PageRequest.RerunFailed].
func (p *PageRequest) StartAgain(ctx context.Context, job, key, note string) (api.Run, error) {
	return p.RerunFailed(ctx, job, key, note)
}

// Doctor is the former name of [PageRequest.DiagnoseMachine].
//
// Deprecated: Use [PageRequest.DiagnoseMachine].
func (p *PageRequest) Doctor(ctx context.Context, machine string) ([]api.Check, error) {
	return p.DiagnoseMachine(ctx, machine)
}

// Search is the former name of [PageRequest.ParseSearch].
//
// Deprecated: Use [PageRequest.ParseSearch].
func (p *PageRequest) Search(query url.Values) (summary.Search, error) {
	return p.ParseSearch(query)
}

// Cursor is the former name of [PageRequest.SearchCursor].
//
// Deprecated: Use [PageRequest.SearchCursor].
func (p *PageRequest) Cursor(end api.SearchEnd) string {
	return p.SearchCursor(end)
}

// KeepSummaries is the former name of [Server.RefreshSummariesLoop].
//
// Deprecated: Use [Server.RefreshSummariesLoop].
func (s *Server) KeepSummaries(ctx context.Context) error {
	return s.RefreshSummariesLoop(ctx)
}

// Starting is the former name of [NewStartupPlaceholder].
//
// Deprecated: Use [NewStartupPlaceholder].
func Starting(startupErr func() error, cfg Config) *Server {
	return NewStartupPlaceholder(startupErr, cfg)
}

// MarkKnown is the former name of [PageRequest.MarkFailureKnown].
//
// Deprecated: Use [PageRequest.MarkFailureKnown].
func (p *PageRequest) MarkKnown(ctx context.Context, job, remark string) error {
	return p.MarkFailureKnown(ctx, job, remark)
}

// Index is the former name of [PageRequest.RaftIndex].
//
// Deprecated: Use [PageRequest.RaftIndex].
func (p *PageRequest) Index() uint64 {
	return p.RaftIndex()
}

// Impact is the former name of [PageRequest.MaintenanceImpact].
//
// Deprecated: Use [PageRequest.MaintenanceImpact].
func (p *PageRequest) Impact(ctx context.Context, scope, name string, endTime api.Time) (api.Impact, error) {
	return p.MaintenanceImpact(ctx, scope, name, endTime)
}
