// Package apptest provides [Store], a state machine that works without a cluster, for the tests of package app and its
// subpackages. It starts no goroutines.
package apptest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// Store is a state machine for tests, which applies commands without a cluster. It implements commit.Proposer and
// commit.Members.
type Store struct {
	*fsm.Store
	t     testing.TB
	index uint64 // index of the last applied log entry
}

// NewStore returns a Store with the newest rules, which is closed when the test ends. If changed is not nil, it is
// called with the changes of each applied command.
func NewStore(t testing.TB, changed func(fsm.Change)) *Store {
	return NewStoreWithOptions(t, fsm.Options{OnChange: changed})
}

// NewStoreWithOptions is like NewStore, but takes custom options. The store's files are always kept in memory.
func NewStoreWithOptions(t testing.TB, opts fsm.Options) *Store {
	s := newStore(t, opts)
	s.MustApply(fsm.NewestRules())
	return s
}

// NewStoreWithRules returns a Store with an older version of the rules, such as fsm.CodeRules9. With fsm.BaseCode, it
// has applied no command at all.
func NewStoreWithRules(t testing.TB, version fsm.Code) *Store {
	s := newStore(t, fsm.Options{})
	if version != fsm.BaseCode {
		s.MustApply(fsm.RulesCommandForFeature(version))
	}
	return s
}

func newStore(t testing.TB, opts fsm.Options) *Store {
	const seed = 1
	opts.FS = crashfs.New(seed)
	opts.Dir = "/d"
	s := &Store{t: t, Store: fsm.New(opts)}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// MustApply applies cmd and returns its result. It fails the test if the command is rejected.
func (s *Store) MustApply(cmd fsm.Command) any {
	s.t.Helper()
	result := s.apply(cmd, 0)
	if rejection, rejected := result.(*fsm.Refusal); rejected {
		s.t.Fatalf("%T: %+v", cmd, rejection)
	}
	return result
}

func (s *Store) apply(cmd fsm.Command, commandID uint64) any {
	s.t.Helper()
	return s.ApplyWithEnvelope(fsm.Envelope{Millis: time.Now().UnixMilli(), Actor: "tester", CommandID: commandID}, cmd)
}

// ApplyWithEnvelope applies cmd in term 1, and returns its result or its *fsm.Refusal.
func (s *Store) ApplyWithEnvelope(envelope fsm.Envelope, cmd fsm.Command) any {
	s.t.Helper()
	b, err := fsm.Encode(envelope, cmd)
	if err != nil {
		s.t.Fatal(err)
	}
	s.index++
	logEntry := &raft.Log{Index: s.index, Term: 1, Data: entry.AppendCommand(nil, b)}
	results, ok := s.Apply(logEntry).([]any) // one result for each command in the entry
	if !ok || len(results) != 1 {
		s.t.Fatalf("%T: %v", cmd, s.Err())
	}
	return results[0]
}

// Propose decodes and applies a command. Like a real cluster, it rejects a command that is too large for a log entry.
func (s *Store) Propose(_ context.Context, _ cluster.Priority, b []byte) (cluster.ProposalResult, error) {
	if len(b) > cluster.MaxCommand {
		return cluster.ProposalResult{}, fmt.Errorf("propose %d bytes: %w", len(b), cluster.ErrTooLarge)
	}
	envelope, cmd, err := fsm.Decode(b)
	if err != nil {
		return cluster.ProposalResult{}, err
	}
	return cluster.ProposalResult{Value: s.apply(cmd, envelope.CommandID)}, nil
}

// Members returns nil, because a Store has no cluster.
func (s *Store) Members() []cluster.Member { return nil }

// HoldMembers calls f with an empty list of members.
func (s *Store) HoldMembers(_ context.Context, f func([]cluster.Member) error) error { return f(nil) }

// NewJob returns a job that runs on all machines at the start of every minute.
func NewJob(name string) *model.Job {
	return &model.Job{
		Name:        name,
		Targets:     []string{"*"},
		TargetType:  "glob",
		UseWrapper:  true,
		StartMode:   model.StartClaim,
		OutputLimit: 1 << 20,
		Schedule:    model.Schedule{Sec: "0", Min: "*", Hour: "*", Dom: "*", Mon: "*", Dow: "*", Year: "*"},
	}
}

// Activate activates a configuration with the given jobs and the default settings. The jobs must be sorted by name.
func (s *Store) Activate(jobs ...*model.Job) {
	s.t.Helper()
	conf := &fsm.ApplyConfig{ID: rand.Text(), Last: true}
	for _, j := range jobs {
		enc, err := j.Encode()
		if err != nil {
			s.t.Fatal(err)
		}
		s.MustApply(&fsm.PutDefinitions{Encoded: [][]byte{enc}})
		conf.Jobs = append(conf.Jobs, model.JobDigest{Name: j.Name, Digest: model.DigestOf(enc)})
	}
	settings, err := json.Marshal(model.DefaultSettings())
	if err != nil {
		s.t.Fatal(err)
	}
	conf.Settings = settings
	s.MustApply(conf)
}

// StartGrantedRun starts a manual run of the named job on a single machine, "m", and returns a reference to that
// target. It also gives a wrapper permission to start the command. The wrapper's nonce is model.Nonce{1}.
//
// This must be the first run in the store.
func (s *Store) StartGrantedRun(job string) model.TargetRef {
	s.t.Helper()
	s.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: job, IdempotencyKey: "k"}})
	return s.GrantFirstRun()
}

// GrantFirstRun is like StartGrantedRun, for a run that has already been created.
func (s *Store) GrantFirstRun() model.TargetRef {
	s.t.Helper()
	s.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"m"}})
	launch := s.MustApply(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch
	ref := model.TargetRef{Run: 1}
	wrapper := model.WrapperInfo{Launch: launch.ID, Machine: "m", BootID: "b"}
	const requestNumber = 1
	request := model.GrantRequest{Ref: ref, Nonce: model.Nonce{1}, RequestNum: requestNumber, Wrapper: wrapper}
	s.MustApply(&fsm.StartTarget{Request: request})
	return ref
}
