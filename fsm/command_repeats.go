package fsm

import (
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/model"
)

// A node sends a user's command again if it can't tell whether the leader has committed it. Applying it twice is
// harmless only if nothing happened in between: a repeated LiftWindow would lift a window that was set since. So the
// state remembers the last few commands that have an ID, and answers a repeat with the first result.

const (
	maxRememberedCommands    = 1000
	maxRememberedResultBytes = 2 << 10
)

// rememberedCommand is an accepted command with an Envelope.CommandID.
type rememberedCommand struct {
	_  struct{} `cbor:",toarray"`
	ID uint64
	// Result is the command's encoded result. It is empty if that is too large.
	Result []byte
}

// applyOnce applies cmd, unless it is a repeat. It then returns the first result as a cbor.RawMessage.
func (a *applier) applyOnce(cmd Command) any {
	id := a.env.CommandID
	if id == 0 || !a.s.rulesActive(appliesCommandsOnce) {
		return cmd.apply(a)
	}
	if i := slices.IndexFunc(a.s.Commands, func(c rememberedCommand) bool { return c.ID == id }); i >= 0 {
		if result := a.s.Commands[i].Result; len(result) > 0 {
			return cbor.RawMessage(result)
		}
		return newRefusal(model.CodeConflict, "the change was made, but its result was lost on the way")
	}

	result := cmd.apply(a)
	if _, isRefused := result.(*Refusal); !isRefused {
		encoded, _ := cborEncoder.Marshal(result) // every result can be encoded, because nodes forward it
		if len(encoded) > maxRememberedResultBytes {
			encoded = nil
		}
		// Views share the list, but the new element is beyond their length.
		kept := a.s.Commands[max(len(a.s.Commands)+1-maxRememberedCommands, 0):]
		a.s.Commands = append(kept, rememberedCommand{ID: id, Result: encoded}) //nolint:gocritic // drops the oldest
	}
	return result
}
