// Package apptest is what tests of package app and those below it share: a state machine that needs no cluster.
package apptest

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/entry"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// Store is a state machine that applies commands without a cluster. It is a commit.Proposer.
type Store struct {
	*fsm.Store
	t     testing.TB
	index uint64
}

// NewStore gives one that is closed with the test. Changed, if not nil, is told of what applies change.
func NewStore(t testing.TB, changed func(fsm.Change)) *Store {
	return NewStoreWith(t, fsm.Options{Changed: changed})
}

// NewStoreWith is NewStore with other options. Its files are in memory.
func NewStoreWith(t testing.TB, opts fsm.Options) *Store {
	opts.FS, opts.Dir = outlog.NewLossy(1), "/d"
	m := &Store{t: t, Store: fsm.New(opts)}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// Do applies a command that is not refused, and gives its result.
func (m *Store) Do(c fsm.Command) any {
	m.t.Helper()
	got := m.apply(c)
	if r, refused := got.(*fsm.Refusal); refused {
		m.t.Fatalf("%T: %+v", c, r)
	}
	return got
}

func (m *Store) apply(c fsm.Command) any {
	m.t.Helper()
	b, err := fsm.Encode(fsm.Envelope{Millis: time.Now().UnixMilli(), Actor: "tester"}, c)
	if err != nil {
		m.t.Fatal(err)
	}
	m.index++
	got, ok := m.Apply(&raft.Log{Index: m.index, Term: 1, Data: entry.Append(nil, b)}).([]any)
	if !ok || len(got) != 1 {
		m.t.Fatalf("%T: %v", c, m.Err())
	}
	return got[0]
}

// Propose commits a command that fits into an entry.
func (m *Store) Propose(_ context.Context, _ cluster.Priority, b []byte) (cluster.Result, error) {
	if len(b) > cluster.MaxCommand {
		return cluster.Result{}, fmt.Errorf("propose %d bytes: %w", len(b), cluster.ErrTooLarge)
	}
	_, c, err := fsm.Decode(b)
	if err != nil {
		return cluster.Result{}, err
	}
	return cluster.Result{Value: m.apply(c)}, nil
}

// Members gives none.
func (m *Store) Members() []cluster.Member { return nil }

// HoldMembers runs f for a cluster without members.
func (m *Store) HoldMembers(_ context.Context, f func([]cluster.Member) error) error { return f(nil) }

// Job is a job that is due at every full minute, on all machines.
func Job(name string) *saltpeter.Job {
	return &saltpeter.Job{
		Name: name, Targets: []string{"*"}, TargetType: "glob", UseWrapper: true, Start: saltpeter.StartClaim, OutputLimit: 1 << 20,
		Schedule: saltpeter.Schedule{Sec: "0", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	}
}

// Activate makes these jobs the configuration; they must come sorted.
func (m *Store) Activate(jobs ...*saltpeter.Job) {
	m.t.Helper()
	conf := &fsm.ApplyConfig{ID: "1", Last: true}
	for _, j := range jobs {
		enc, err := j.Encode()
		if err != nil {
			m.t.Fatal(err)
		}
		m.Do(&fsm.PutDefinitions{Encoded: [][]byte{enc}})
		conf.Jobs = append(conf.Jobs, saltpeter.JobDigest{Name: j.Name, Digest: saltpeter.DigestOf(enc)})
	}
	settings, err := json.Marshal(saltpeter.DefaultSettings())
	if err != nil {
		m.t.Fatal(err)
	}
	conf.Settings = settings
	m.Do(conf)
}

// Grant starts the first run, by hand, and has a wrapper with nonce 1 win it on machine m.
func (m *Store) Grant(job string) saltpeter.TargetRef {
	m.t.Helper()
	m.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: job, Key: "k"}})
	m.Do(&fsm.SetTargets{Run: 1, Attempt: "1", Last: true, Machines: []string{"m"}})
	l := m.Do(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch
	ref := saltpeter.TargetRef{Run: 1}
	m.Do(&fsm.StartTarget{Ask: saltpeter.GrantRequest{Ref: ref, Nonce: saltpeter.Nonce{1}, Ask: 1,
		Sight: saltpeter.WrapperInfo{Launch: l.ID, Machine: "m", BootID: "b"}}})
	return ref
}
