package doctor

import (
	"context"

	"github.com/syscollective/saltpeter/api"
)

// LookAtMachines is the former name of [Doctor.DiagnoseMachines].
//
// Deprecated: Use [Doctor.DiagnoseMachines].
func (d *Doctor) LookAtMachines(ctx context.Context, machines []string) ([]api.Check, error) {
	return d.DiagnoseMachines(ctx, machines)
}
