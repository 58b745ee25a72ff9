package saltclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// apiRequest describes one function call through salt-api. Salt's own term for it is "lowstate".
type apiRequest struct {
	// fields is the body of the request: the client, the function's name and its arguments.
	fields map[string]any
	// result points to the value that the response is decoded into.
	result any
	// unknownOutcomeErr is the error to wrap if a failure leaves it unknown whether Salt ran the function.
	unknownOutcomeErr error
	// startDeadline is the latest time to send the call. Zero means no deadline.
	startDeadline time.Time
	// timeout limits the call, including any login. Zero means APIOptions.Timeout.
	timeout time.Duration
}

// call calls a Salt function through salt-api. If the session has expired, it logs in again and retries once.
func (a *API) call(ctx context.Context, req *apiRequest) error {
	// Each runner is an expensive process on the master, so only a few may run at once.
	if req.fields["client"] == "runner" {
		if err := acquireSemaphore(ctx, a.runnerSlots); err != nil {
			return fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		defer func() { <-a.runnerSlots }()
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(req.timeout, a.opts.Timeout))
	defer cancel()

	var expiredToken string // the token that salt-api rejected in the first attempt
	for {
		token, err := a.session.getToken(ctx, expiredToken, a.login)
		if err != nil {
			return err
		}
		if !req.startDeadline.IsZero() && time.Now().After(req.startDeadline) {
			return fmt.Errorf("%w: the login took too long to start in time", ErrUnreachable)
		}

		err = a.post(ctx, "/", token, []any{req.fields}, req.result, req.unknownOutcomeErr)
		if !hasHTTPStatus(err, http.StatusUnauthorized) {
			return err
		}

		alreadyRetried := expiredToken != ""
		if alreadyRetried || !sessionMayHaveExpired(err) {
			return fmt.Errorf("%w: %v for user %q: %w", ErrDenied, req.fields["fun"], a.opts.User, err)
		}
		expiredToken = token
	}
}

// callSaltWheelFunction calls a Salt wheel function, such as key.print, and decodes its return value into result. Wheel
// functions run on the master itself.
func (a *API) callSaltWheelFunction(
	ctx context.Context, fun string, fields map[string]any, timeout time.Duration, result any,
) error {
	fields["client"], fields["fun"] = "wheel", fun
	var resp struct {
		Data struct{ Return json.RawMessage }
	}
	req := &apiRequest{fields: fields, result: &resp, unknownOutcomeErr: ErrUnreachable, timeout: timeout}
	if err := a.call(ctx, req); err != nil {
		return err
	}
	return decodeSaltResult(resp.Data.Return, result, ErrUnreachable)
}

// addSaltRunnerFields adds the fields that make a salt-api request call the given Salt runner (a function that runs on
// the master). It returns the same map.
func addSaltRunnerFields(function string, fields map[string]any) map[string]any {
	fields["client"], fields["fun"] = "runner", function
	return fields
}

// addTargetFields adds a target expression to the fields of a salt-api call, and returns the same map.
func addTargetFields(e TargetExpression, fields map[string]any) map[string]any {
	fields["tgt_type"] = e.Type
	// e.Text is a slice. Only a list of minions, or an expression that is split into words, is sent as an array.
	if e.Type == "list" || len(e.Text) > 1 {
		fields["tgt"] = e.textForSalt()
	} else {
		fields["tgt"] = e.Text[0]
	}
	return fields
}

// acquireSemaphore blocks until it can send on the semaphore channel, or until ctx is done. The caller releases the
// semaphore by receiving from the channel.
func acquireSemaphore(ctx context.Context, semaphore chan struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// apiTimeout returns the timeout of a salt-api call that evaluates e, or 0 for the default timeout.
func (e TargetExpression) apiTimeout() time.Duration {
	if e.dependsOnMinionData() {
		return matchTimeout
	}
	return 0
}
