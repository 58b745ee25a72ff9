package script

import "testing"

func TestFindUnstoppedContainer(t *testing.T) {
	const recipe = "trap 'podman stop -t 5 a' TERM\npodman run --rm --name a image &\nwait $!"
	tests := []struct{ command, want string }{
		{"podman run --rm image", "podman"},
		{"cd /srv && sudo /usr/bin/docker run --rm -it image | gzip > out", "docker"},
		{"podman --runtime runc --log-level=error container run image", "podman"},
		{"docker run --name a image", "docker"},
		{"trap 'rm -f $lock' EXIT; docker run --rm image", "docker"},
		{"trap 'docker stop a' TERM; docker run --name a image", "docker"},
		{recipe, ""},
		{"trap 'docker stop a' TERM; docker run --name=a image & wait", ""},
		{"docker run -d --restart always image", ""},
		{"docker run -itd image", ""},
		{"podman run --detach image", ""},
		{"docker exec app npm run build", ""},
		{"docker system prune -f", ""},
		{"echo docker run image", ""},
	}
	for _, test := range tests {
		t.Run(test.command, func(t *testing.T) {
			if got := Parse(test.command, nil).FindUnstoppedContainer(); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
