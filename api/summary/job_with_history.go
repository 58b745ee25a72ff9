package summary

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// jobWithHistory is a job's status together with data derived from its history.
type jobWithHistory struct {
	model.JobStatus
	history   *index.Job
	nextStart api.Time // the next scheduled start that is not expected to be skipped, or 0
	// machineCount is the number of machines in the last run that covered all of the job's machines.
	machineCount int
	// nextMachineCount is the number of machines expected in the next run. It equals machineCount, or 0 if the job's
	// targets were edited since that count.
	nextMachineCount int
	// sortKey orders jobs by group and then by name. It joins the two with a newline, which no name can contain.
	sortKey string
}

// sortedJobLists holds all jobs in two sort orders.
type sortedJobLists struct{ byName, byGroup []*jobWithHistory }

// allGroups is the job group argument that selects the jobs of every group.
const allGroups = ""

// jobsInGroup returns the jobs in the given group, sorted by name. An empty group name selects all jobs. The caller may
// modify the slice.
func (s *Summarizer) jobsInGroup(ctx context.Context, group string) ([]*jobWithHistory, error) {
	all, err := s.allJobs(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all.byName), func(j *jobWithHistory) bool {
		return group != allGroups && j.Job.Group != group
	}), nil
}

// allJobs returns all jobs. The lists are built on first use and shared between callers.
func (s *Summarizer) allJobs(ctx context.Context) (*sortedJobLists, error) {
	s.jobListsMu.Lock()
	defer s.jobListsMu.Unlock()
	if s.jobLists != nil {
		return s.jobLists, nil
	}

	// jobsIn yields the jobs in order of name.
	jobs := []*jobWithHistory{}
	names := []string{}
	for j := range jobsIn(s.View) {
		info := &jobWithHistory{JobStatus: j, sortKey: j.Job.Group + "\n" + j.Job.Name}
		info.machineCount, info.nextMachineCount = s.lastAndNextMachineCount(&j)
		jobs = append(jobs, info)
		names = append(names, j.Job.Name)
	}

	histories, err := s.service.index.Jobs(ctx, names, s.View.Index())
	if err != nil {
		return nil, err
	}
	for i, j := range jobs {
		j.history = histories[i]
		usualDuration := j.history.Usual
		j.nextStart = s.nextUnskippedStart(&j.JobStatus, usualDuration)
	}

	byGroup := slices.SortedFunc(slices.Values(jobs), func(a, b *jobWithHistory) int {
		return strings.Compare(a.sortKey, b.sortKey)
	})
	s.jobLists = &sortedJobLists{byName: jobs, byGroup: byGroup}
	return s.jobLists, nil
}
