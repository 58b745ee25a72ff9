package wsgateway

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/programs"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/wire"
)

// startSaltKeyGateway starts a TLS gateway on loopback that verifies machines by their Salt keys.
func startSaltKeyGateway(t *testing.T, leader *fakeLeader) (*tlsGateway, *fakeMaster) {
	t.Helper()
	m := newFakeMaster(t)
	return startTLSGateway(t, leader, func(c *Config) { c.Identity = NewSaltKeyVerifier(keysFromMasters(m)) }), m
}

func (gw *tlsGateway) mustDial(t *testing.T) *tlsClient {
	t.Helper()
	c, err := dialTLS(t, gw.addr, keys.PinnedClientTLS(gw.ring.GatewayCAPin()))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// newSaltKeyHello returns a hello from machine for the connection c, with a proof signed by key.
func (gw *tlsGateway) newSaltKeyHello(t *testing.T, c *tlsClient, machine string, key *rsa.PrivateKey) *wire.Message {
	t.Helper()
	m := newHello(testLaunch, machine, "a")
	m.Token = gw.ring.StartToken(1, clusterID, m.Launch)
	m.Proof = mustSignProof(t, key,
		wire.HandshakeTranscript(clusterID, m.Launch, machine, m.Nonce, c.challenge.Challenge, c.exporter))
	return m
}

// An attacker cannot start a command with a token from Salt's event bus, a hello captured from the network, or another
// minion's key.
func TestHelloRejectsStolenCredentials(t *testing.T) {
	leader := newFakeLeaderWithTarget(t)
	gw, master := startSaltKeyGateway(t, leader)
	ownKey, otherKey := minionKeys()[0], minionKeys()[1]
	original := gw.mustDial(t)
	validHello := gw.newSaltKeyHello(t, original, "web-1", ownKey)
	assertRejected := func(name string, makeHello func(c *tlsClient) *wire.Message) {
		t.Helper()
		c := gw.mustDial(t)
		hello := makeHello(c)
		c.send(hello)
		if resp := c.expectMessage(wire.TypeRefused); !resp.Final {
			t.Errorf("%s: rejection = %+v, want it final", name, resp)
		}
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
		c.expectClosed(websocket.StatusPolicyViolation)
	}
	assertRejected("recorded on another connection", func(*tlsClient) *wire.Message { return validHello })
	assertRejected("relayed: this connection's challenge, signed on another one", func(c *tlsClient) *wire.Message {
		other := gw.mustDial(t)
		other.challenge = c.challenge
		return gw.newSaltKeyHello(t, other, "web-1", ownKey)
	})
	assertRejected("another minion with its own key",
		func(c *tlsClient) *wire.Message { return gw.newSaltKeyHello(t, c, "web-1", otherKey) })
	assertRejected("its own proof under another minion's name", func(c *tlsClient) *wire.Message {
		m := gw.newSaltKeyHello(t, c, "web-2", otherKey)
		m.Machine = "web-1"
		return m
	})
	assertRejected("the token alone", func(c *tlsClient) *wire.Message {
		m := gw.newSaltKeyHello(t, c, "web-1", ownKey)
		m.Proof = nil
		return m
	})
	assertRejected("the token of another launch", func(c *tlsClient) *wire.Message {
		m := gw.newSaltKeyHello(t, c, "web-1", ownKey)
		m.Token = gw.ring.StartToken(1, clusterID, (testLaunch + 1).String())
		return m
	})
	assertRejected("another launch than was signed", func(c *tlsClient) *wire.Message {
		m := gw.newSaltKeyHello(t, c, "web-1", ownKey)
		m.Launch = (testLaunch + 1).String()
		m.Token = gw.ring.StartToken(1, clusterID, m.Launch)
		return m
	})
	assertRejected("another nonce than was signed", func(c *tlsClient) *wire.Message {
		m := gw.newSaltKeyHello(t, c, "web-1", ownKey)
		m.Nonce[3] ^= 1
		return m
	})
	if leader.callCount("hello")+leader.callCount("start") != 0 {
		t.Fatal("the leader was called for an unauthenticated wrapper")
	}
	master.acceptKey("web-3", []byte("not a key"))
	c := gw.mustDial(t)
	c.send(gw.newSaltKeyHello(t, c, "web-3", ownKey))
	if resp := c.expectMessage(wire.TypeRefused); resp.Final {
		t.Errorf("rejection for an unavailable key = %+v, want it not final", resp)
	}
	original.send(validHello)
	original.expectMessage(wire.TypeRuns)
}

// The real sp_wrapper binary uses a key file in Salt's format to authenticate over TLS and report a result. With
// another minion's key, it never starts the command.
func TestWrapperAuthenticatesWithSaltKey(t *testing.T) {
	dir, user := unprivilegedHome(t)
	binary, buildErr := programs.Install(dir, "cmd/sp_wrapper", "")
	if buildErr != nil {
		t.Fatal(buildErr)
	}
	leader := newFakeLeaderWithTarget(t)
	gw, master := startSaltKeyGateway(t, leader)
	launch := func(key *rsa.PrivateKey, state string) {
		t.Helper()
		path := filepath.Join(dir, state+".pem")
		text := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
		if err := os.WriteFile(path, text, 0o400); err != nil {
			t.Fatal(err)
		}
		if user != nil {
			if err := os.Chown(path, int(user.Uid), int(user.Gid)); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command(binary, "launch",
			"--id", testLaunch.String(), "--machine", "web-1", "--cluster", clusterID,
			"--urls", "wss://"+gw.addr, "--token", gw.ring.StartToken(1, clusterID, testLaunch.String()),
			"--pin", gw.ring.GatewayCAPin().String(),
			"--identity", "salt-key", "--key", path, "--state", filepath.Join(dir, state))
		cmd.Env = append(os.Environ(), "HOME="+dir, "XDG_STATE_HOME="+dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("the wrapper failed: %v: %s", err, out)
		}
	}
	master.acceptKey("web-1", publicPEM(t, minionKeys()[1].Public()))
	launch(minionKeys()[0], "thief")
	keyWasRead := func() bool { master.mu.Lock(); defer master.mu.Unlock(); return master.reads > 0 }
	await.True(t, "the proof to be looked at", keyWasRead)
	await.True(t, "the refused wrapper's end", func() bool { return gw.gateway.Stats() == (Stats{}) })
	if leader.callCount("hello") != 0 {
		t.Fatal("a hello signed with an unaccepted key reached the leader")
	}
	master.acceptKey("web-1", publicPEM(t, minionKeys()[0].Public())) // the master now accepts the minion's key
	launch(minionKeys()[0], "minion")
	await.True(t, "the result", func() bool {
		leader.mu.Lock()
		defer leader.mu.Unlock()
		return leader.targets[testRef].done
	})
	if got := leader.targets[testRef].result; got.Kind != model.UpdateResult || got.Code != 0 {
		t.Errorf("result = %+v, want code 0", got)
	}
	await.True(t, "the wrapper's end", func() bool { return gw.gateway.Stats() == (Stats{}) })
}

// unprivilegedHome returns a temporary home directory for a wrapper and the user to run it as, or nil for the current
// user. A wrapper that runs as root would keep its minion's state in /var/lib, whatever its flags say.
func unprivilegedHome(t *testing.T) (string, *syscall.Credential) {
	t.Helper()
	dir, err := os.MkdirTemp("", "sp-home.") // other users can't enter the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Geteuid() != 0 {
		return dir, nil
	}
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		testenv.SkipOrFail(t, "a user other than root")
	}
	return dir, &syscall.Credential{Uid: nobody, Gid: nobody}
}
