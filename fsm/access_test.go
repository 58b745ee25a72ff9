package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

func putToken(h *harness, name string, hash byte) any {
	return h.apply(&PutToken{
		Token: model.Token{Name: name, Role: model.RoleOperator, Hash: model.Digest{hash}},
	})
}

func TestTokenCreationAndRevocation(t *testing.T) {
	h := newHarness(t)
	created := putToken(h, "ci", 1).(TokenResult).Token
	if created.Actor != "tester" || created.Origin != "test" || created.CreatedMillis != h.now ||
		created.RevokedMillis != 0 {
		t.Fatalf("token = %+v, want it created now by tester and not revoked", created)
	}

	h.now += 1000
	if again := putToken(h, "ci", 1).(TokenResult).Token; !reflect.DeepEqual(again, created) {
		t.Fatalf("repeated PutToken = %+v, want the same token", again)
	}

	mustReject(t, putToken(h, "ci", 2), model.CodeConflict)  // the name is already used
	mustReject(t, putToken(h, "bot", 1), model.CodeConflict) // the secret belongs to another token
	revoked := h.apply(&RevokeToken{Hash: created.Hash}).(TokenResult).Token
	if revoked.RevokedMillis != h.now || revoked.RevokedBy != "tester" || revoked.ValidAt(h.now) {
		t.Fatalf("token = %+v, want it revoked now by tester and invalid", revoked)
	}

	mustReject(t, putToken(h, "ci", 1), model.CodeConflict) // a delayed copy of the original command
	if got, ok := h.store.View().Token(created.Hash); !ok || !reflect.DeepEqual(got, revoked) {
		t.Fatalf("stored token = %+v, want the revoked token", got)
	}

	next := putToken(h, "ci", 3).(TokenResult).Token
	// A delayed copy of the revocation must not affect the new token with the same name.
	if !reflect.DeepEqual(h.apply(&RevokeToken{Hash: created.Hash}).(TokenResult).Token, revoked) {
		t.Fatal("a repeated RevokeToken changed the token")
	}
	if got, _ := h.store.View().Token(next.Hash); !got.ValidAt(h.now) {
		t.Fatal("a late revocation invalidated the next token with the same name")
	}

	mustReject(t, h.apply(&RevokeToken{Hash: model.Digest{9}}), model.CodeNotFound)
	types := map[model.EventType]int{}
	for _, e := range h.events() {
		types[e.Type]++
	}
	if types[model.EventTokenCreated] != 2 || types[model.EventTokenRevoked] != 1 {
		t.Errorf("event counts = %v, want 2 created and 1 revoked", types)
	}

	store := storeFromSnapshot(t, crashfs.New(1), "/d", snapshotBytes(t, h.store))
	if got, _ := store.View().Token(created.Hash); !reflect.DeepEqual(got, revoked) || len(store.View().Tokens()) != 2 {
		t.Errorf("after a restart: token = %+v among %d, want the revoked token among 2",
			got, len(store.View().Tokens()))
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}

// An event that a user's request caused carries the request's ID. Other events have no request ID.
func TestEventsCarryRequestID(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	env := h.envelope()
	env.RequestID = "r-1"
	run := h.applyWith(env, &StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}).(RunStarted).Run
	env.RequestID = "r-2"
	h.applyWith(env, &Kill{Run: run})
	env.RequestID = "r-3"
	h.applyWith(env, &SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	env.RequestID = "r-4"
	h.applyWith(env, &LiftWindow{Scope: model.ScopeAll})
	var got []string
	for _, e := range h.events() {
		got = append(got, e.Type.String()+" "+e.RequestID)
	}
	want := []string{
		"config-applied ", "run-claimed r-1", "run-killed r-2", "run-finished r-2", "window-set r-3",
		"window-lifted r-4",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPutTokenRejectsInvalidTokens(t *testing.T) {
	h := newHarness(t)
	good := model.Token{Name: "ci", Role: model.RoleAdmin, Hash: model.Digest{1}}

	tests := []struct {
		name    string
		corrupt func(*model.Token)
	}{
		{"no name", func(t *model.Token) { t.Name = "" }},
		{"a space", func(t *model.Token) { t.Name = "c i" }},
		{"a line end", func(t *model.Token) { t.Name = "ci\n" }},
		{"a long name", func(t *model.Token) { t.Name = string(bytes.Repeat([]byte("x"), 65)) }},
		{"no role", func(t *model.Token) { t.Role = 0 }},
		{"an unknown role", func(t *model.Token) { t.Role = model.RoleAdmin + 1 }},
		{"no hash", func(t *model.Token) { t.Hash = model.Digest{} }},
		{"over already", func(t *model.Token) { t.ExpiresMillis = h.now }},
		{"before 1970", func(t *model.Token) { t.ExpiresMillis = -1 }},
		{"after 9999", func(t *model.Token) { t.ExpiresMillis = maxMillis + 1 }},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			bad := good
			test.corrupt(&bad)
			if r, ok := h.apply(&PutToken{Token: bad}).(*Refusal); !ok || r.Code != model.CodeInvalid {
				t.Errorf("got %+v, want a refusal with CodeInvalid", r)
			}
		})
	}
	if n := len(h.store.View().Tokens()); n != 0 {
		t.Fatalf("got %d tokens, want 0", n)
	}

	good.ExpiresMillis = h.now + 1
	mustAccept(t, h.apply(&PutToken{Token: good}))
	if got, _ := h.store.View().Token(good.Hash); !got.ValidAt(h.now) || got.ValidAt(h.now+1) {
		t.Errorf("token = %+v, want it valid now and expired 1 ms later", got)
	}
}

func TestTokenLimits(t *testing.T) {
	h := newHarness(t)
	hash := func(i int) model.Digest { return model.DigestOf(fmt.Append(nil, i)) }

	put := func(i int) any {
		return h.apply(&PutToken{
			Token: model.Token{Name: fmt.Sprint("t", i), Role: model.RoleViewer, Hash: hash(i)},
		})
	}

	for i := range model.MaxTokens {
		mustAccept(t, put(i))
	}
	mustReject(t, put(model.MaxTokens), model.CodeTooMany)
	for i := range maxRevokedTokens + 20 {
		h.now++
		mustAccept(t, h.apply(&RevokeToken{Hash: hash(i)}))
	}

	if n := h.store.state.countRevokedTokens(); n != maxRevokedTokens {
		t.Errorf("%d revoked tokens are kept, want %d", n, maxRevokedTokens)
	}
	if _, ok := h.store.View().Token(hash(19)); ok {
		t.Error("the oldest revoked tokens were not deleted")
	}
	if _, ok := h.store.View().Token(hash(20)); !ok {
		t.Error("a newer revoked token was deleted before the older ones")
	}

	mustAccept(t, put(model.MaxTokens))
}

func TestTokensSurviveNewEpoch(t *testing.T) {
	h := newHarness(t)
	created := putToken(h, "ci", 1).(TokenResult).Token
	mustAccept(t, h.apply(&BeginEpoch{Epoch: 2, Reason: "restored"}))
	if got, _ := h.store.View().Token(created.Hash); !reflect.DeepEqual(got, created) {
		t.Fatalf("token = %+v, want it unchanged in the new epoch", got)
	}
}

func TestLaunchKeyRotation(t *testing.T) {
	h := newHarness(t)
	long, short := testJob("long"), testJob("short")
	h.configure(model.DefaultSettings(), long, short)

	key := func(launch *model.Launch) string { return h.store.View().LaunchKey(launch.ID) }
	_, keylessLaunch := h.launchRun("long", t0+1, "m1")
	if key(keylessLaunch) != "" || h.store.View().NewestLaunchKey() != "" {
		t.Fatalf("launch key = %q, want none before SetLaunchKey", key(keylessLaunch))
	}

	end := func(launch *model.Launch) {
		h.requestGrant(launch, 0, 1)
		h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	}

	end(keylessLaunch)
	mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "old"}))
	mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "old"}))
	_, longLaunch := h.launchRun("long", t0+2, "m1")
	mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "new"}))
	_, shortLaunch := h.launchRun("short", t0+3, "m1")
	if key(longLaunch) != "old" || key(shortLaunch) != "new" || h.store.View().NewestLaunchKey() != "new" {
		t.Fatalf("keys: long run %q, short run %q, newest %q; want old, new, new",
			key(longLaunch), key(shortLaunch), h.store.View().NewestLaunchKey())
	}

	end(shortLaunch)
	// Switch back and forth, as leaders with different key files would. Only the keys that unfinished runs need are
	// kept.
	for range 3 {
		mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "old"}))
		if got := h.store.View().NewestLaunchKey(); got != "old" || key(longLaunch) != "old" {
			t.Fatalf("keys: newest %q, long run %q; want old for both", got, key(longLaunch))
		}
		mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "new"}))
	}
	if n := len(h.store.state.LaunchKeys); n != 2 || key(longLaunch) != "old" {
		t.Fatalf("got %d launch keys, long run has %q; want 2 and old", n, key(longLaunch))
	}
	if inUse := h.store.View().RunsByLaunchKey(h.now); len(inUse) != 1 || len(inUse["old"]) != 1 ||
		inUse["old"][0].Job != "long" {
		t.Fatalf("KeysInUse = %v, want only old, used by job long", inUse)
	}

	mustReject(t, h.applyAsLeader(&SetLaunchKey{}), model.CodeInvalid)
	stale := h.envelope()
	stale.Term = h.term + 1
	mustReject(t, h.applyWith(stale, &SetLaunchKey{KeyID: "other"}), model.CodeNoLeader)
	store := storeFromSnapshot(t, crashfs.New(1), "/d", snapshotBytes(t, h.store))
	if store.View().LaunchKey(longLaunch.ID) != "old" || store.View().NewestLaunchKey() != "new" {
		t.Error("the launch keys were not restored from the snapshot")
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}

// A lost machine may still be running the command, and may reconnect with its result. The key of its launch stays in
// use until the result arrives, the run is killed, or a week has passed.
func TestLostTargetKeepsLaunchKeyInUse(t *testing.T) {
	tests := []struct {
		name      string
		afterLoss func(h *harness, ref model.TargetRef)
		wantInUse bool
	}{
		{"silent", func(*harness, model.TargetRef) {}, true},
		{"silent for long", func(h *harness, _ model.TargetRef) { h.now += lostResultTimeoutMillis + 1 }, false},
		{"killed", func(h *harness, ref model.TargetRef) { h.apply(&Kill{Run: ref.Run}) }, false},
		{"back", func(h *harness, ref model.TargetRef) { h.report(ref, 1, outputUpdate(1, "x")) }, true},
		{"has told", func(h *harness, ref model.TargetRef) {
			h.report(ref, 1, resultUpdate(1, 0))
		}, false},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "old"}))
			_, launch := h.launchRun("j", t0+1, "m1")
			h.requestGrant(launch, 0, 1)
			h.markLost(targetRef(launch, 0))
			test.afterLoss(h, targetRef(launch, 0))
			mustAccept(t, h.applyAsLeader(&SetLaunchKey{KeyID: "new"}))

			if runs := h.store.View().RunsByLaunchKey(h.now)["old"]; (len(runs) == 1) != test.wantInUse {
				t.Errorf("old key is in use by %d runs, which is not the expected number", len(runs))
			}
		})
	}
}
