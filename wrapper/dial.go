package wrapper

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

const (
	// dialStagger is how long a wrapper waits for one gateway before it also dials the next one.
	dialStagger = 250 * time.Millisecond
	// slowDialStagger replaces it where more dials would only add to the nodes' work: for the first connection of a
	// standby wrapper, which no command waits for, and after no gateway has answered.
	slowDialStagger = 2 * time.Second
	// dialTimeout is how long one dial may take, including the wait for the gateway's first message.
	dialTimeout = 10 * time.Second
)

// longOutageAttempts is the number of failed dials after which a wrapper dials less often. That many dials take about
// an hour.
const longOutageAttempts = 1000

// Errors from dialing gateways.
var (
	errNoUsableGateway  = errors.New("no gateway sent a usable challenge")
	errNoStandbySupport = errors.New("gateway does not support standby wrappers")
	errNoLeaderContact  = errors.New("gateway has no contact with the leader")
)

// gatewayConn is a newly opened connection to a gateway, together with the gateway's first message (the challenge).
type gatewayConn struct {
	link      Link
	url       string
	challenge *wire.Message
}

// dialResult is a new connection, or the reason why the dial failed.
type dialResult struct {
	gatewayConn
	err error
}

// dialFirstUsable dials the gateways in the order of urls, and returns the first connection whose opening message
// passes validate. By the time it returns, all other connections are closed and their goroutines have exited.
func dialFirstUsable(
	ctx context.Context, dialer Dialer, urls []string, stagger time.Duration, validate func(*wire.Message) error,
) (gatewayConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout+time.Duration(len(urls))*stagger)
	defer cancel()
	nextDial := time.NewTimer(0)
	defer nextDial.Stop()

	var (
		started, ended int // numbers of dials
		winner         gatewayConn
		won            bool
		errs           []error
	)
	results := make(chan dialResult)
	canDialMore := func() bool { return !won && started < len(urls) }

	// The dials overlap: each starts after the stagger, or as soon as a dial fails.
	for ended < started || canDialMore() {
		select {
		case <-nextDial.C:
			if canDialMore() {
				url := urls[started]
				go func() { results <- dialGateway(ctx, dialer, url, validate) }()
				started++
				nextDial.Reset(stagger)
			}
		case result := <-results:
			ended++
			switch {
			case result.err != nil:
				errs = append(errs, fmt.Errorf("%s: %w", result.url, result.err))
				nextDial.Reset(0)
			case won: // another dial was faster
				result.link.Close()
			default:
				won = true
				winner = result.gatewayConn
				cancel() // stops the other dials
			}
		}
	}

	if winner.link == nil {
		return gatewayConn{}, fmt.Errorf("%w: %w", errNoUsableGateway, errors.Join(errs...))
	}
	return winner, nil
}

// dialGateway connects to one gateway, waits for its first message (the challenge), and validates that message.
func dialGateway(ctx context.Context, dialer Dialer, url string, validate func(*wire.Message) error) dialResult {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	result := dialResult{url: url}
	if result.link, result.err = dialer.Dial(ctx, url); result.err != nil {
		return result
	}

	// A paused node still accepts TCP connections, so only its challenge shows that it works.
	result.challenge, result.err = result.link.Recv(ctx)
	if result.err == nil {
		result.err = validate(result.challenge)
	}
	if result.err != nil {
		result.link.Close()
	}
	return result
}

// validateChallenge checks that a gateway's first message is a challenge from the given cluster, and that the gateway
// supports this protocol version.
func validateChallenge(msg *wire.Message, cluster string) error {
	switch {
	case msg.Type != wire.TypeChallenge:
		return fmt.Errorf("first message is %q, not a challenge", msg.Type)
	case !slices.Contains(msg.Versions, wire.Version):
		return fmt.Errorf("gateway speaks versions %v, not %d", msg.Versions, wire.Version)
	case msg.Cluster != cluster:
		return fmt.Errorf("gateway belongs to cluster %q, not %q", msg.Cluster, cluster)
	}
	return nil
}

// dialBackoff returns a random delay before the next dial. The delay grows with attempt, which is 0 for the first dial
// after a connection was lost.
func dialBackoff(attempt int) time.Duration {
	// Even the first delay is random, so that the wrappers of a failed node don't all reconnect at once.
	if attempt == 0 {
		return rand.N(200 * time.Millisecond)
	}

	doublings := min(attempt, 10) // more could overflow
	ceiling := min(250*time.Millisecond<<doublings, 5*time.Second)
	if attempt > longOutageAttempts {
		ceiling = 30 * time.Second
	}
	return ceiling/2 + rand.N(ceiling/2)
}

func shuffledURLs(urls []string) []string {
	out := slices.Clone(urls)
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}
