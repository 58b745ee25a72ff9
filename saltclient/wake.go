package saltclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// Waiting makes the publication that has wrappers wait on machines for what is launched there, without a target. It holds no token: the
// machine's key is all that lets a wrapper wait.
func (s *Starter) Waiting(job *saltpeter.Job, spread time.Duration) (*Publication, error) {
	if identity := s.Identity(); identity != saltpeter.IdentitySaltKey {
		return nil, fmt.Errorf("%w: wrapper_identity %s lets no wrapper wait", errLaunch, identity)
	}
	_, pin, err := s.Secrets(saltpeter.LaunchIDAt(time.Now()))
	if err != nil {
		return nil, err
	}
	c := carried{cluster: s.Cluster, pin: pin, urls: s.URLs(job), window: spread, wrapper: job.WrapperPath}
	if err := c.checkCommon(); err != nil {
		return nil, err
	}
	if s.Module {
		return &Publication{Function: "saltpeter.wait", Kwargs: map[string]any{
			"cluster": c.cluster, "urls": strings.Join(c.urls, ","), "pin": c.pin, "place": c.wrapper, "spread": spread.String(), "wrapper": c.wrapper,
			"limit": int(startLimit / time.Second),
		}}, nil
	}
	words := []string{
		"/bin/sh -c", quote(startScript), quote(c.wrapper), "wait", "--machine", machineWord, "--cluster", c.cluster, "--urls", quote(strings.Join(c.urls, ",")),
		"--pin", c.pin, "--identity", saltpeter.IdentitySaltKey, "--key", keyWord, "--place", quote(c.wrapper), "--spread", spread.String(),
	}
	return &Publication{Function: "cmd.run_all", Kwargs: runAll(strings.Join(words, " ")+stateWords, startLimit)}, nil
}

// Place implements scheduler.Prestarter: a job may name a wrapper of its own.
func (m *Masters) Place(job *saltpeter.Job) string {
	if m.Judged(job) && expressionOf(job).beside([]string{"x"}).Type == "list" { // it can't stand in a ping's target
		return ""
	}
	return job.WrapperPath
}

// Judged implements scheduler.Prestarter: whether the machines' own data decides.
func (m *Masters) Judged(job *saltpeter.Job) bool { return expressionOf(job).dataWords() != nil }

// Judge implements scheduler.Prestarter: who matches by its own data answers the ping.
func (m *Masters) Judge(ctx context.Context, job *saltpeter.Job, machines []string) ([]string, error) {
	return m.ping(ctx, machines, expressionOf(job), pingQuiet, nil)
}

// Summon implements scheduler.Prestarter.
func (m *Masters) Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error {
	p, err := m.o.Waiting(job, spread)
	if err != nil {
		return err
	}
	p.ID = m.o.QuestionID(machines)
	err = m.publishAll(ctx, p, &saltpeter.Launch{ID: p.ID, Machines: machines}, job)
	if _, ok := errors.AsType[strangers](err); ok { // their launch will say so
		return nil
	}
	return err
}
