package cli

import (
	"slices"
	"strings"
)

// helpTopic explains a task that is not one command. Topics are not cobra commands, which would succeed: a cron job that runs
// "tidepool backup" must fail.
type helpTopic struct {
	Name, Short string
	Also        []string // other words that people try
	hint        string   // for those who run it as a command
	Text        string
}

// HelpTopics are the subjects of tidepool help TOPIC.
var HelpTopics = []helpTopic{{
	Name: "credentials", Short: "Authenticate to Docker Hub and other upstreams", Also: []string{"login", "logout", "auth"},
	hint: "the server reads upstream credentials from its configuration (upstreams.NAME.credentials)",
	Text: `There is no login command: the server reads the credentials for upstream registries from its configuration. For Docker Hub, save a
read-only personal access token in a file, and add this to the configuration file (tidepool config check prints its path):

  upstreams:
    docker.io:
      credentials: [{username: acme, password_file: /run/secrets/docker}]

Then apply the change, and check that the upstream accepts the credentials:

  tidepool reload
  tidepool doctor

Alternatively, start the server with the environment variables TIDEPOOL_USERNAME_DOCKER_IO and TIDEPOOL_PASSWORD_DOCKER_IO, or point the
upstream's docker_config at a file that docker login has written. docs/registries.md covers other registries.

To let clients log in to tidepool itself, see tidepool passwd --help and tidepool token --help.`,
}, {
	Name: "backup", Short: "Back up and restore images and decisions", Also: []string{"restore", "snapshot"},
	hint: "use tidepool export --backup -o FILE to back up, and tidepool import FILE --decisions to restore",
	Text: `Cached images need no backup, because tidepool fetches them again. Pushed, imported and pinned images may exist only here, as do
your rollbacks, recalls, admissions and lists. To back up all of them, and to check the result:

  tidepool export --backup -o backup.tar
  tidepool verify backup.tar

To restore, start a server with the same configuration and run:

  tidepool import backup.tar --decisions

With --decisions=false, only the pushed images are restored. Newer tags and decisions always stay. The file name - streams the backup, and
--token-file is all the authentication that both commands need. Back up the configuration and the files of users and tokens separately.`,
}, {
	Name: "logs", Short: "Find the server's log and the audit log", Also: []string{"log", "events", "audit"},
	hint: "the server logs to standard error (journalctl -u tidepool, docker logs or kubectl logs)",
	Text: `The server logs one line per request to standard error, so its log is wherever its supervisor keeps it:

  journalctl -u tidepool -f
  docker logs -f CONTAINER
  kubectl logs -f POD

These commands change the log level of a running server, and explain one failed request:

  tidepool debug --log-level debug
  tidepool doctor --request ID

The audit log records who pulled, pushed or changed what. To turn it on, set access.audit to a file name and restart the server. tidepool show
IMAGE then lists who pulled an image.`,
}, {
	Name: "upgrade", Short: "Check and install a new version", Also: []string{"self-update"},
	hint: "run the new binary's config check, then replace the binary and restart the server",
	Text: `tidepool does not update itself. Stored data opens in every later version, and CHANGELOG.md has each version's upgrade steps.
First check the existing configuration with the new binary:

  tidepool version
  tidepool config check

Then replace the binary and restart the server, one member at a time in a cluster. Afterwards, confirm the running version and its health:

  tidepool status
  tidepool doctor

If you have configured clients with tidepool setup --write, run that again.`,
}, {
	Name: "scripting", Short: "JSON output, exit codes and environment variables", Also: []string{"json", "formatting", "exit-codes", "environment"},
	hint: "add --json to a command for machine-readable output",
	Text: `Add --json (or -o json) to a command for machine-readable output. Text output is for people and may change. JSON fields keep their names and
meanings while the document's schema is 1. Add -y to skip confirmation prompts.

  tidepool ls --json | jq -r '.images[].image'

Exit codes:

  0  success
  1  the command failed
  2  invalid flags, arguments or configuration
  3  partial success

Environment variables:

  TIDEPOOL_SERVER      URL of the admin listener (--server)
  TIDEPOOL_TOKEN_FILE  file with a token for the admin API (--token-file)
  TIDEPOOL_CONFIG      configuration file (--config)
  NO_COLOR             turns colors off`,
}}

// FindTopic looks up a topic by its name or a synonym.
func FindTopic(word string) (helpTopic, bool) {
	word = strings.ToLower(word)
	for _, t := range HelpTopics {
		if t.Name == word || slices.Contains(t.Also, word) {
			return t, true
		}
	}
	return helpTopic{}, false
}
