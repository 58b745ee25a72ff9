package dnscache

import (
	"context"
	"errors"
	"net"
	"time"
)

// dialDelay is how long a connection attempt may take before the host's next address is tried in parallel.
const dialDelay = 250 * time.Millisecond

// Dial opens a TCP connection to addr, which has the form host:port. If one of the host's addresses does not respond
// quickly, Dial tries the next one in parallel.
func (c *Cache) Dial(ctx context.Context, addr string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	addrs, err := c.Addresses(ctx, name)
	if err != nil {
		return nil, err
	}
	hostPorts := make([]string, len(addrs))
	for i, ip := range addrs {
		hostPorts[i] = net.JoinHostPort(ip, port)
	}
	return dialAny(ctx, hostPorts, new(net.Dialer).DialContext)
}

// dialAny dials addrs in order, returns the first connection that succeeds, and closes any others. It starts the next
// attempt after dialDelay, or as soon as an attempt fails.
func dialAny(
	ctx context.Context, addrs []string, dial func(ctx context.Context, network, addr string) (net.Conn, error),
) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result, len(addrs))
	nextDial := time.NewTimer(0)
	defer nextDial.Stop()

	var errs []error
	started := 0
	for len(errs) < len(addrs) {
		select {
		case <-nextDial.C:
			if started == len(addrs) {
				continue
			}
			addr := addrs[started]
			go func() {
				conn, err := dial(ctx, "tcp", addr)
				results <- result{conn, err}
			}()
			started++
			nextDial.Reset(dialDelay)
		case r := <-results:
			if r.err != nil {
				errs = append(errs, r.err)
				nextDial.Reset(0)
				continue
			}

			// Returning cancels the other attempts. Close any that succeed nevertheless.
			pending := started - len(errs) - 1
			go func() {
				for range pending {
					if late := <-results; late.err == nil {
						late.conn.Close()
					}
				}
			}()
			return r.conn, nil
		}
	}
	return nil, errors.Join(errs...)
}
