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
	dialStagger = 250 * time.Millisecond // between the starts of two dials in dialFirstUsable
	dialTimeout = 10 * time.Second       // for one dial, from connecting to the challenge
)

// longOutageAttempts is the number of failed dials after which the outage is assumed to be long, and the backoff grows.
const longOutageAttempts = 1000

// Errors from dialing gateways.
var (
	errNoUsableGateway  = errors.New("no gateway sent a usable challenge")
	errNoStandbySupport = errors.New("gateway does not support standby wrappers")
)

// gatewayConn is a newly opened connection to a gateway, together with the gateway's first message (the challenge).
type gatewayConn struct {
	link      Link
	url       string
	challenge *wire.Message
}

// dialFirstUsable dials the gateways and returns the first connection on which a valid challenge message arrives. It
// waits for the challenge because a paused node still accepts TCP connections.
//
// The dials start in the order of urls, dialStagger apart. After a failed dial, the next one starts immediately. By the
// time dialFirstUsable returns, all other connections are closed and their goroutines have exited.
func dialFirstUsable(
	ctx context.Context, dialer Dialer, urls []string, validate func(*wire.Message) error,
) (gatewayConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout+time.Duration(len(urls))*dialStagger)
	defer cancel()
	results := make(chan dialResult)
	var errs []error
	started, ended := 0, 0
	nextDial := time.NewTimer(0)
	defer nextDial.Stop()
	var winner gatewayConn
	won := false
	canDialMore := func() bool { return !won && started < len(urls) }
	for ended < started || canDialMore() {
		select {
		case <-nextDial.C:
			if canDialMore() {
				go func(url string) { results <- dialGateway(ctx, dialer, url, validate) }(urls[started])
				started++
				nextDial.Reset(dialStagger)
			}
		case result := <-results:
			ended++
			switch {
			case result.err != nil:
				errs = append(errs, fmt.Errorf("%s: %w", result.url, result.err))
				nextDial.Reset(0)
			case won:
				result.link.Close()
			default:
				won = true
				winner = result.gatewayConn
				cancel()
			}
		}
	}
	if winner.link == nil {
		return gatewayConn{}, fmt.Errorf("%w: %w", errNoUsableGateway, errors.Join(errs...))
	}
	return winner, nil
}

type dialResult struct {
	gatewayConn
	err error
}

// dialGateway connects to one gateway, waits for its challenge message, and validates that message.
func dialGateway(ctx context.Context, dialer Dialer, url string, validate func(*wire.Message) error) dialResult {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	result := dialResult{gatewayConn: gatewayConn{url: url}}
	if result.link, result.err = dialer.Dial(ctx, url); result.err != nil {
		return result
	}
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

// dialBackoff returns a random delay before the next dial. attempt is 0 for the first dial after a connection was lost.
//
// The first delay is up to 200 ms, so that a node's wrappers don't all reconnect at once. Later delays grow to at most
// 5 s. After about an hour of failures, they are at most 30 s.
func dialBackoff(attempt int) time.Duration {
	if attempt == 0 {
		return rand.N(200 * time.Millisecond)
	}
	ceiling := min(250*time.Millisecond<<min(attempt, 10), 5*time.Second)
	if attempt > longOutageAttempts {
		ceiling = 30 * time.Second
	}
	return ceiling/2 + rand.N(ceiling/2)
}

// requireLeaderContact returns an error unless the node that sent a challenge has had recent contact with the leader.
func requireLeaderContact(msg *wire.Message) error {
	if age := timeSinceLeaderContact(msg); age < 0 || age > unhealthyAfter {
		return fmt.Errorf("gateway is no better than the current one: last contact with the leader %v ago", age)
	}
	return nil
}

func shuffledURLs(urls []string) []string {
	out := slices.Clone(urls)
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}
