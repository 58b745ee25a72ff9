// Package settingsview describes the cluster's settings and jobs, and changes to them, without revealing their secrets.
package settingsview

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Mask replaces a secret.
const Mask = "***"

// Masked returns saltpeter_config as a viewer may read it: as written, but with secrets masked.
func Masked(s *model.Settings) map[string]any {
	return maskSecrets(writtenValues(s), maskURLCredentials).(map[string]any)
}

func writtenValues(s *model.Settings) map[string]any {
	var values map[string]any
	if json.Unmarshal(s.AsWritten, &values) != nil || values == nil {
		return map[string]any{}
	}
	return values
}

// Destination lists where a channel sends notifications: its email addresses, and the host of each URL. The
// rest of a URL is omitted, because it may be a secret.
func Destination(c *model.Channel) string {
	destinations := slices.Clone(c.To)
	for _, address := range c.URLs {
		if u, err := url.Parse(address); err == nil {
			destinations = append(destinations, u.Host)
		}
	}
	return strings.Join(destinations, ", ")
}

// maskSecrets masks possible secrets in a decoded JSON value, modifying maps and slices in place. Inside a map, it
// masks credentials in URLs, and any string whose key suggests a secret. Strings outside any map are masked with the
// maskText function.
func maskSecrets(value any, maskText func(string) string) any {
	switch v := value.(type) {
	case map[string]any:
		for key, inner := range v {
			_, isString := inner.(string)
			switch {
			case isString && isSecretKey(key):
				v[key] = Mask
			case key == "elasticsearch" || key == "opensearch":
				v[key] = maskSecrets(inner, maskSearchServers)
			default:
				v[key] = maskSecrets(inner, maskURLCredentials)
			}
		}
	case []any:
		for i := range v {
			v[i] = maskSecrets(v[i], maskText)
		}
	case string:
		return maskText(v)
	}
	return value
}

// maskSearchServers masks the credentials in a comma-separated list of search servers, whose scheme is optional.
func maskSearchServers(list string) string {
	var masked []string
	for server := range strings.SplitSeq(list, ",") {
		server = strings.TrimSpace(server)
		// Credentials are recognized only in a URL with a scheme, so add one temporarily.
		missingScheme := ""
		if !strings.Contains(server, "://") {
			missingScheme = "http://"
		}
		masked = append(masked, strings.TrimPrefix(maskURLCredentials(missingScheme+server), missingScheme))
	}
	return strings.Join(masked, ",")
}

// maskURLCredentials masks the password if text is a URL with credentials. Without a password it masks the user name,
// which is then probably a token. It returns any other text unchanged.
func maskURLCredentials(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.User == nil {
		return text
	}
	if password, _ := u.User.Password(); password == "" {
		u.User = url.User(Mask)
	} else {
		u.User = url.UserPassword(u.User.Username(), Mask)
	}
	// u.String escapes the asterisks of the mask, so restore them.
	return strings.Replace(u.String(), url.QueryEscape(Mask), Mask, 1)
}

// isSecretKey reports whether the name of a setting suggests that its value is a secret.
func isSecretKey(key string) bool {
	key = strings.ToLower(key)
	if strings.HasSuffix(key, "_file") || strings.HasSuffix(key, "_env") {
		return false // the value only says where the secret is stored
	}
	secretWords := []string{"password", "secret", "token", "api_key", "apikey"}
	return slices.ContainsFunc(secretWords, func(word string) bool { return strings.Contains(key, word) })
}
