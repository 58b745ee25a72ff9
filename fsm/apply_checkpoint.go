package fsm

import "crypto/sha256"

// Checkpoint is the command that makes every node pass its state at the same entry to Options.OnChange. The nodes can
// then compare their hashes, to find out whether a bug or bad hardware has made their states differ.
type Checkpoint struct{}

// Code implements [Command].
func (*Checkpoint) Code() Code { return CodeCheckpoint }

func (*Checkpoint) apply(a *applier) any {
	a.isCheckpoint = true
	return Done{}
}

// Hash returns a hash of the whole state, without output and events. It takes as long as writing a snapshot.
func (v *View) Hash() ([]byte, error) {
	hash := sha256.New()
	err := (&snapshot{state: v.s}).write(hash)
	return hash.Sum(nil), err
}
