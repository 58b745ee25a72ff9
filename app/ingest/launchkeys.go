package ingest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/wsgateway"
)

const (
	// nameKeyWait bounds how long the first naming of a key may keep a leader from its work.
	nameKeyWait = 2 * time.Second
	// namedRuns is how many runs an error names.
	namedRuns = 10
)

// LaunchKeys are the cluster's keys as launches use them.
type LaunchKeys struct {
	Keyring *keys.Keyring
	Path    string // of the file that Ring is from
	Cluster string // the cluster's id
	State   *fsm.Store
	Barrier func(context.Context) error // after it the replicated state is as new as what was acknowledged
	Wall    func() time.Time
	Log     *slog.Logger
}

// Name says in the replicated state under which of the cluster's keys launches are made from now on: this leader's first. Whoever
// publishes one of them, now or after a takeover, takes that key. As long as a member's program is too old for it, and from
// before it was said, launches go out under the publisher's first key.
func (k *LaunchKeys) Name(ctx context.Context, lead *commit.Leadership) error {
	if k.State.View().NewestLaunchKey() == k.Keyring.Newest() {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, nameKeyWait)
	defer cancel()
	_, err := lead.Propose(short, cluster.Normal, &fsm.SetLaunchKey{Key: k.Keyring.Newest()})
	if errors.Is(err, commit.ErrTooOld) || short.Err() != nil && ctx.Err() == nil {
		k.Log.Debug("key of launches not named yet", "err", err)
		return nil // it is tried again
	}
	return err
}

// Secrets gives what a launch carries, under the key that the replicated state names for it.
func (k *LaunchKeys) Secrets(id saltpeter.LaunchID) (token, pin string, err error) {
	v := k.State.View()
	key := v.LaunchKey(id)
	token, p, ok := k.Keyring.Launch(key, v.Epoch(), k.Cluster, id.String())
	if !ok {
		return "", "", saltpeter.Errorf(saltpeter.CodeConfig, "launch %s was made under the key %s, which %s does not list", id, key, k.Path)
	}
	return token, p.String(), nil
}

// PlayedKey gives the key by which a machine that this host plays proves itself in a launch, and its name. All nodes come to the same one. It is not
// ok while there are members whose program knows no such keys.
func (k *LaunchKeys) PlayedKey(launch saltpeter.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool) {
	v := k.State.View()
	if !v.Follows(fsm.CodeRules2) {
		return "", nil, false
	}
	name = cmp.Or(v.LaunchKey(launch), k.Keyring.Newest())
	key, ok = k.Keyring.MachineKey(name, k.Cluster, machine)
	return name, key, ok
}

// Watch ends a node whose key file lacks a key that is needed: the wrappers of runs that were launched under it would find
// no gateway here. What is unfinished is known once the replicated state is as new as the leader's; a snapshot alone may be old.
func (k *LaunchKeys) Watch(ctx context.Context) error {
	for {
		if err := k.Barrier(ctx); err == nil {
			return k.check()
		}
		if !sleep.For(ctx, time.Second) {
			return nil
		}
	}
}

// check says which keys are needed and not listed.
func (k *LaunchKeys) check() error {
	for key, runs := range k.State.View().KeysInUse(k.Wall().UnixMilli()) {
		if k.Keyring.Lists(key) { // as it does the empty one
			continue
		}
		var names []string
		for _, r := range runs {
			names = append(names, r.ID)
		}
		slices.Sort(names)
		more := ""
		if len(names) > namedRuns {
			more = ", …"
		}
		return saltpeter.Errorf(saltpeter.CodeConfig, "%s does not list the key %s, which is needed by runs that are unfinished or whose lost machines may come back (%d): %s%s",
			k.Path, key, len(names), strings.Join(names[:min(len(names), namedRuns)], ", "), more).
			WithHint("put that key's line back below the first until they finish (up to a week for a lost machine), or kill them on another node: spctl kill RUN")
	}
	return nil
}

// Verify checks a start token against the epoch of this node's replicated state. One that is behind, as after a start, may have
// another epoch: nothing is refused without a barrier.
func (k *LaunchKeys) Verify(ctx context.Context, launch saltpeter.LaunchID, token string) error {
	if k.verify(launch, token) == nil {
		return nil
	}
	if err := k.Barrier(ctx); err != nil {
		return fmt.Errorf("%w: %w", wsgateway.ErrTokenUnchecked, err)
	}
	return k.verify(launch, token)
}

func (k *LaunchKeys) verify(launch saltpeter.LaunchID, token string) error {
	return k.Keyring.VerifyStart(token, k.State.View().Epoch(), k.Cluster, launch.String())
}
