//go:build crashpoints

package seams

import (
	"reflect"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// commandName returns the name of the encoded command's type. It uses reflection, so it also works for commands that
// are added later.
func commandName(cmd []byte) string {
	if len(cmd) == 0 {
		return "none"
	}
	decoded, err := fsm.DecodeBody(fsm.Code(cmd[0]), []byte{0xa0}) // an empty CBOR map
	if err != nil {
		return "unknown"
	}
	return reflect.TypeOf(decoded).Elem().Name()
}

// commandNames returns the distinct names of the commands in the log entries, in order of first appearance.
func commandNames(logs ...*raft.Log) []string {
	var names []string
	seen := make(map[string]bool)
	for _, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		cmds, err := entry.SplitCommands(l.Data)
		if err != nil {
			continue // the state machine reports the error
		}
		for _, cmd := range cmds {
			if name := commandName(cmd); !seen[name] {
				seen[name] = true
				names = append(names, name)
			}
		}
	}
	return names
}

func (inj *injector) hitEach(prefix string, names []string) {
	for _, n := range names {
		inj.hit(prefix + n)
	}
}

// hitAround hits the crash point named point+".before", runs the given function, and then hits point+".after".
func (inj *injector) hitAround(point string, call func() error) error {
	inj.hit(point + ".before")
	err := call()
	inj.hit(point + ".after")
	return err
}

type crashLogStore struct {
	raft.LogStore
	injector *injector
}

func (s crashLogStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s crashLogStore) StoreLogs(logs []*raft.Log) error {
	names := commandNames(logs...)
	s.injector.hitEach("commit.before.", names)
	err := s.LogStore.StoreLogs(logs)
	s.injector.writeMarker("stored " + outcomeText(err))
	s.injector.hitEach("commit.after.", names)
	return err
}

func (s crashLogStore) DeleteRange(first, last uint64) error {
	return s.injector.hitAround("cut", func() error { return s.LogStore.DeleteRange(first, last) })
}

type crashStableStore struct {
	raft.StableStore
	injector *injector
}

func (s crashStableStore) Set(key, val []byte) error {
	return s.injector.hitAround("vote", func() error { return s.StableStore.Set(key, val) })
}

func (s crashStableStore) SetUint64(key []byte, val uint64) error {
	return s.injector.hitAround("vote", func() error { return s.StableStore.SetUint64(key, val) })
}

type crashFSM struct {
	*fsm.Store
	injector *injector
}

func (m crashFSM) Apply(l *raft.Log) any {
	names := commandNames(l)
	m.injector.hitEach("apply.before.", names)
	out := m.Store.Apply(l)
	m.injector.hitEach("apply.after.", names)
	return out
}

func (m crashFSM) Snapshot() (snap raft.FSMSnapshot, err error) {
	err = m.injector.hitAround("snapshot", func() error { snap, err = m.Store.Snapshot(); return err })
	return crashSnapshot{snap, m.injector}, err
}

type crashSnapshot struct {
	raft.FSMSnapshot
	injector *injector
}

func (s crashSnapshot) Persist(sink raft.SnapshotSink) error {
	return s.injector.hitAround("persist", func() error { return s.FSMSnapshot.Persist(sink) })
}
