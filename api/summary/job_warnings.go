package summary

import (
	"context"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxJobWarnings limits how many configuration warnings are returned for one job.
const maxJobWarnings = 20

// JobWarnings returns the warnings about the named job in this node's configuration files. It also works for a job that
// is in the files, but not in the active configuration.
func (s *Summarizer) JobWarnings(ctx context.Context, job string) api.JobWarnings {
	out := api.JobWarnings{Warnings: []model.Diagnostic{}}
	_, isActive := s.View.Job(job)
	for _, p := range s.service.Node.Status(ctx).UnmergedDiagnostics {
		isWanted := p.Level == "warning" || (p.Level == "note" && !isActive)

		// Skip problems that only point out a difference from the Python version of Saltpeter.
		if !isWanted || p.IsPythonDifference || !s.isConfigKeyOfJob(p.Path, job) {
			continue
		}
		p.Source = "" // not every user may see the files' contents
		out.Warnings = append(out.Warnings, p)
		if len(out.Warnings) == maxJobWarnings {
			break
		}
	}
	return out
}

// isConfigKeyOfJob reports whether a configuration key, such as "backup.timeout", belongs to the given job.
func (s *Summarizer) isConfigKeyOfJob(path, job string) bool {
	if !strings.HasPrefix(path+".", job+".") {
		return false
	}

	// Job names may contain dots, and the longest name wins: "db.backup.timeout" belongs to the job "db.backup" rather
	// than "db". Remove one part of the key at a time, and check for such a job.
	for path != job {
		if _, isOtherJob := s.View.Job(path); isOtherJob {
			return false
		}
		path, _, _ = strings.CutLast(path, ".")
	}
	return true
}
