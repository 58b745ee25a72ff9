package config

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSearchAccess(t *testing.T) {
	const server = "saltpeter_config: {elasticsearch: ['https://a:9200', 'https://b:9200'], elasticsearch_access: "
	r := loadYAML(server + "{user: x, password_env: P, ca_file: /ca}}\n")
	want := model.DestinationAuth{User: "x", PasswordEnv: "P", CAFile: "/ca"}
	if !r.OK() || r.Settings.ElasticsearchAccess != want ||
		r.Settings.Elasticsearch != "https://a:9200,https://b:9200" {
		t.Errorf("ElasticsearchAccess = %+v, want the configured access and both servers\n%s",
			r.Settings.ElasticsearchAccess, r)
	}
	for entry, want := range map[string]string{
		"{user: x}":                          "password_file",
		"{password_file: /p}":                "needs a user with",
		"{api_key_env: K, api_key_file: /k}": "api_key_file or api_key_env",
		"{user: x, password: hunter2}":       "password is not a key",
		"hunter2":                            "expected a mapping",
		"{user: x, password_file: hunter2}":  "not an absolute",
	} {
		r := loadYAML(server + entry + "}\n")
		if r.OK() || !strings.Contains(r.String(), want) || strings.Contains(r.String(), "hunter2") {
			t.Errorf("%s: the expected error is missing or reveals the secret:\n%s", entry, r)
		}
	}
}
