package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
)

// meant gives the hint of an error: guesses, and where to look.
func meant(guesses []string, see string) string {
	if len(guesses) == 0 {
		return see
	}
	return "did you mean: " + strings.Join(guesses, ", ") + "\n" + see
}

// missingJob adds guesses to the error of a job that is not there.
func missingJob(ctx context.Context, cl *client.Client, name string, err error) error {
	e, ok := errors.AsType[*saltpeter.Error](err)
	if !ok || e.Code != saltpeter.CodeNotFound {
		return err
	}
	return e.WithHint("%s", meant(suggest.Nearest(name, allJobs(ctx, cl)), "see: spctl jobs"))
}

// allJobs gives the names of all jobs, none if they can't be had.
func allJobs(ctx context.Context, cl *client.Client) []string {
	jobs, err := cl.Jobs(ctx, nil, 0)
	return namesOf(jobs.Items, err, func(j *api.Job) string { return j.Name })
}

// missingMachine adds guesses to the error of a machine that is not in a run.
func missingMachine(ctx context.Context, cl *client.Client, run string, names []string, err error) error {
	e, ok := errors.AsType[*saltpeter.Error](err)
	if !ok || e.Code != saltpeter.CodeNotFound || len(names) == 0 {
		return err
	}
	machines, failed := cl.Machines(ctx, run, nil, 0)
	if failed != nil {
		return err
	}
	have := namesOf(machines.Items, nil, func(m *api.Machine) string { return m.Machine })
	for _, name := range names {
		if !slices.Contains(have, name) {
			return e.WithHint("%s", meant(suggest.Nearest(name, have), "see: spctl runs machines "+quote(run)))
		}
	}
	return err
}
