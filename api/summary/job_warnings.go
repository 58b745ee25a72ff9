package summary

import (
	"context"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

const maxJobWarnings = 20

// JobWarnings returns the warnings about the named job in this node's files. The job need not be active.
func (s *Summarizer) JobWarnings(ctx context.Context, job string) api.JobWarnings {
	out := api.JobWarnings{Warnings: []saltpeter.Problem{}}
	_, isActive := s.View.Job(job)
	for _, p := range s.service.Node.Status(ctx).UnmergedProblems {
		isWanted := p.Level == "warning" || (p.Level == "note" && !isActive)
		if !isWanted || p.Python || !s.isConfigKeyOfJob(p.Path, job) {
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

// isConfigKeyOfJob reports whether a configuration key, such as "backup.timeout", belongs to the given job. Job names
// may contain dots, so the longest matching name wins: "db.backup.timeout" belongs to the job "db.backup" rather than
// "db".
func (s *Summarizer) isConfigKeyOfJob(path, job string) bool {
	if !strings.HasPrefix(path+".", job+".") {
		return false
	}
	for path != job {
		if _, isOtherJob := s.View.Job(path); isOtherJob {
			return false
		}
		path = path[:strings.LastIndexByte(path, '.')]
	}
	return true
}
