package wsgateway

import (
	"context"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/wire"
)

// fakeReachRecorder receives each recorded machine and result.
type fakeReachRecorder chan string

func (fakeReachRecorder) UnreachedMajority(dialed []wire.DialCheckResult) []string {
	if dialed[0].Result == wire.DialOK {
		return nil
	}
	return []string{"wss://b", "wss://c"}
}

func (f fakeReachRecorder) Record(_ context.Context, machine string, dialed []wire.DialCheckResult) {
	f <- machine + " " + dialed[0].Result
}

func startCheckingGateway(t *testing.T) (*testGateway, fakeReachRecorder) {
	t.Helper()
	recorded := make(fakeReachRecorder, checkAttempts)
	gw := startGateway(t, newFakeLeaderWithTarget(t), func(cfg *Config) { cfg.Reachability = recorded })
	gw.gateway.SetURLs([]string{"wss://a", "wss://b", "wss://c"})
	return gw, recorded
}

// isAskedToCheck sends a heartbeat, and reports whether a request for a check precedes the response.
func (c *testClient) isAskedToCheck(canCheck bool) bool {
	c.t.Helper()
	c.send(&wire.Message{Type: wire.TypeBeat, CanCheck: canCheck})
	if c.nextMessage().Type != wire.TypeCheck {
		return false
	}
	c.expectMessage(wire.TypeBeat)
	return true
}

func (c *testClient) sendCheckResult(result string) {
	c.send(&wire.Message{Type: wire.TypeCheck, Gateways: []wire.DialCheckResult{{Result: result}}})
}

func TestFailedCheckIsRepeatedBeforeItCounts(t *testing.T) {
	for name, results := range map[string][]string{
		"success":         {wire.DialOK},
		"passing failure": {wire.DialTimeout, wire.DialTimeout, wire.DialOK},
		"lasting failure": {wire.DialTimeout, wire.DialTimeout, wire.DialTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				gw, recorded := startCheckingGateway(t)
				c := gw.dialWithGrant("w")
				isAsked := c.isAskedToCheck(true)
				for i, result := range results {
					if !isAsked || len(recorded) > 0 {
						t.Fatalf("the check ended after %d attempts", i)
					}
					c.sendCheckResult(result)
					isAsked = !c.expectMessage(wire.TypeCheck).Done
				}
				if got, want := <-recorded, "web-1 "+results[len(results)-1]; got != want || isAsked {
					t.Errorf("recorded %q, asked again: %t, want %q and false", got, isAsked, want)
				}
			})
		})
	}
}

func TestMachineIsCheckedOncePerRound(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw, _ := startCheckingGateway(t)
		c := gw.dialWithGrant("w")
		if c.isAskedToCheck(false) {
			t.Fatal("an older wrapper was asked")
		}
		for round := range 2 {
			if !c.isAskedToCheck(true) {
				t.Fatalf("not asked in round %d", round)
			}
			c.sendCheckResult(wire.DialOK)
			c.expectMessage(wire.TypeCheck)
			time.Sleep(minCheckRound)
			if c.isAskedToCheck(true) {
				t.Fatalf("asked twice in round %d", round)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestUnauthenticatedPeerCannotReportCheck(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw, _ := startCheckingGateway(t)
		c := gw.mustDial()
		if c.isAskedToCheck(true) {
			t.Error("the peer was asked")
		}
		c.sendCheckResult(wire.DialTimeout)
		c.expectClosed(websocket.StatusPolicyViolation)
	})
}

func TestResumedWrapperReportsOnlyForItsOwnMachine(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		gw, recorded := startCheckingGateway(t)
		gw.dialWithGrant("w")
		c := gw.mustDial()
		resume := newResume(testRef, "w")
		resume.Launch, resume.Machine = testLaunch.String(), "another"
		c.send(resume)
		c.expectMessage(wire.TypeGrant)

		if !c.isAskedToCheck(true) {
			t.Fatal("the wrapper was not asked")
		}
		c.sendCheckResult(wire.DialOK)
		if got, want := <-recorded, "web-1 "+wire.DialOK; got != want {
			t.Errorf("recorded %q, want %q", got, want)
		}
	})
}
