package ingest

import (
	"context"
	"errors"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wsgateway"
)

// fakeIdentity is a wsgateway.IdentityVerifier that accepts every proof whose Kind equals its value.
type fakeIdentity string

func (k fakeIdentity) Verify(_ context.Context, _ string, proof *wire.IdentityProof, _ []byte) error {
	if proof == nil || proof.Kind != string(k) {
		return wsgateway.ErrIdentityRefused
	}
	return nil
}

func newTestProofs(settings *model.Settings, barrier func(context.Context) error) *ProofVerifier {
	return NewProofVerifier(func() *model.Settings { return settings }, barrier, fakeIdentity(wire.ProofFileKey),
		fakeIdentity(wire.ProofSaltKey))
}

// The settings determine the required kind of proof, whichever kind the wrapper offers.
func TestProofsRequiresKindFromSettings(t *testing.T) {
	nopBarrier := func(context.Context) error { return nil }
	for _, tc := range []struct{ launcher, identity, proof string }{
		{"salt", "salt-key", wire.ProofSaltKey},
		{"local", "salt-key", wire.ProofFileKey},
		{"salt", "token", ""},
		{"local", "token", ""},
	} {
		settings := model.Settings{Launcher: tc.launcher, WrapperIdentity: tc.identity}
		for _, offered := range []*wire.IdentityProof{
			nil, {Kind: wire.ProofFileKey}, {Kind: wire.ProofSaltKey}, {Kind: "token"},
		} {
			err := newTestProofs(&settings, nopBarrier).Verify(t.Context(), "m", offered, nil)
			wantOK := tc.proof == "" || (offered != nil && offered.Kind == tc.proof)
			if wantOK != (err == nil) || (!wantOK && !errors.Is(err, wsgateway.ErrIdentityRefused)) {
				t.Errorf("launcher %s, wrapper_identity %s, offered %+v: unexpected result %v",
					tc.launcher, tc.identity, offered, err)
			}
		}
	}
	settings := model.DefaultSettings()
	if newTestProofs(&settings, nopBarrier).activeVerifier() != fakeIdentity(wire.ProofSaltKey) {
		t.Error("the default verifier is not the Salt key verifier")
	}
}

// A node must not reject a proof based on settings that may predate the launch.
func TestProofsRejectsOnlyAfterBarrier(t *testing.T) {
	settings := model.Settings{Launcher: "local", WrapperIdentity: "salt-key"}
	proof := &wire.IdentityProof{Kind: wire.ProofSaltKey}
	barrierErr := errors.New("cut off")
	failingBarrier := func(context.Context) error { return barrierErr }
	err := newTestProofs(&settings, failingBarrier).Verify(t.Context(), "m", proof, nil)
	if !errors.Is(err, wsgateway.ErrIdentityUnavailable) || !errors.Is(err, barrierErr) {
		t.Errorf("Verify with a failing barrier = %v, want ErrIdentityUnavailable and its cause", err)
	}
	catchUp := func(context.Context) error { settings.Launcher = "salt"; return nil }
	if err := newTestProofs(&settings, catchUp).Verify(t.Context(), "m", proof, nil); err != nil {
		t.Errorf("Verify on a lagging node = %v, want nil after the barrier", err)
	}
	err = newTestProofs(&settings, catchUp).Verify(t.Context(), "m", &wire.IdentityProof{Kind: wire.ProofFileKey}, nil)
	if !errors.Is(err, wsgateway.ErrIdentityRefused) {
		t.Errorf("Verify with an outdated proof kind = %v, want ErrIdentityRefused", err)
	}
}
