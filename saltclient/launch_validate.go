package saltclient

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
)

// The values of a launch are written into a Jinja template, which a minion renders and then splits into arguments. This
// file rejects values that either step could alter or interpret.

const (
	// maxGateways is the largest number of gateway URLs that a wrapper accepts.
	maxGateways = 64
	// maxWrapperPathBytes limits the length of the wrapper's path on a machine.
	maxWrapperPathBytes = 4096
)

// errInvalidLaunch is wrapped by every error about a launch value that can't be sent through Salt.
var errInvalidLaunch = errors.New("can't be launched through salt")

// validate rejects values that would be altered on the way through Salt, or that no wrapper accepts.
func (p *launchPayload) validate() error {
	if err := validateNoSpecialChars("token", p.token); err != nil {
		return err
	}
	if p.identity != model.IdentitySaltKey && p.identity != model.IdentityToken {
		return fmt.Errorf("%w: wrapper_identity %q (allowed: %s, %s)",
			errInvalidLaunch, p.identity, model.IdentitySaltKey, model.IdentityToken)
	}
	if p.window <= 0 {
		return fmt.Errorf("%w: start window %v", errInvalidLaunch, p.window)
	}
	return p.validateSharedFields()
}

// validateSharedFields validates the fields that every wrapper command line needs: the cluster's UUID, the fingerprint
// of the CA, the gateways and the wrapper's path.
func (p *launchPayload) validateSharedFields() error {
	clusterErr := validateNoSpecialChars("cluster", p.cluster)
	pinErr := validateNoSpecialChars("pin", p.pin)
	if err := errors.Join(clusterErr, pinErr); err != nil {
		return err
	}
	if err := validateGateways(p.urls); err != nil {
		return err
	}
	if err := validateWrapperPath(p.wrapperPath); err != nil {
		return fmt.Errorf("%w: wrapper_path %q %w", errInvalidLaunch, p.wrapperPath, err)
	}
	return nil
}

func validateNoSpecialChars(name, text string) error {
	if !isSafeUnquoted(text) {
		return fmt.Errorf("%w: %s %q is malformed", errInvalidLaunch, name, text)
	}
	return nil
}

// isSafeUnquoted reports whether text can be put into a Jinja template or a command line without quoting. The empty
// string can't.
func isSafeUnquoted(text string) bool {
	for _, r := range text {
		if !isJinjaAndShellSafeRune(r) {
			return false
		}
	}
	return text != ""
}

// isJinjaAndShellSafeRune reports whether r has no special meaning in Jinja, on a command line or in a comma-separated
// list.
func isJinjaAndShellSafeRune(r rune) bool {
	if r >= utf8.RuneSelf {
		return false
	}
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.:/+=", r)
}

func validateGateways(urls []string) error {
	if len(urls) == 0 || len(urls) > maxGateways {
		return fmt.Errorf("%w: %d gateways (allowed: 1 to %d)", errInvalidLaunch, len(urls), maxGateways)
	}
	for _, u := range urls {
		if err := validateGateway(u); err != nil {
			return fmt.Errorf("%w: gateway %q %w", errInvalidLaunch, u, err)
		}
	}
	return nil
}

func validateGateway(text string) error {
	u, err := url.Parse(text)
	if err != nil {
		return err
	}
	if u.Scheme != "wss" || u.Host == "" {
		return errors.New("is not wss://host:port")
	}
	for _, r := range text {
		allowed := isJinjaAndShellSafeRune(r) || r == '[' || r == ']' || r == '~'
		if !allowed {
			return errors.New("has a character that is not allowed (letters, digits, -_.:/+=~ and [] are)")
		}
	}
	return nil
}

func validateWrapperPath(text string) error {
	switch {
	case !path.IsAbs(text):
		return errors.New("is not absolute")
	case len(text) > maxWrapperPathBytes:
		return fmt.Errorf("is longer than %d bytes", maxWrapperPathBytes)
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return errors.New("has a control character, or is not UTF-8")
	case strings.Contains(text, "{{") || strings.Contains(text, "{%") || strings.Contains(text, "{#"):
		return errors.New("has {{, {% or {#, which a minion would treat as a template")
	}
	return nil
}
