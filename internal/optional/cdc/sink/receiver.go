package sink

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/sys/textfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Receiver is the configuration of one sink: a webhook or NATS stream to which row changes are sent.
type Receiver struct {
	Name string // identifies the receiver's offsets in the cluster state

	url       *url.URL
	databases []string // database name patterns; empty means every database with a change log
	selection selection
	// True if the sink has the option from=start. A new sink then gets the database's existing rows before any
	// changes. If the sink later subscribes to more tables, it gets their existing rows too.
	start  bool
	secret string // webhook signing secrets, or the path of a file that holds them
	login  stream.Login
	prefix string // NATS subject prefix; empty for a webhook
}

// ParseReceiver parses NAME=URL#OPTION=VALUE&.... Its errors never quote the text after the name, which may
// contain secrets.
func ParseReceiver(text string) (r Receiver, err error) {
	name, rest, _ := strings.Cut(text, "=")
	if !walstream.ValidName(name) || rest == "" {
		return r,
			errors.New("a sink has no name; expected NAME=URL, such as crm=https://crm.example/changes#secret=FILE")
	}
	r.Name = name
	address, options, _ := strings.Cut(rest, "#")
	if r.url, err = url.Parse(address); err != nil || r.url.Host == "" {
		return r, r.bad("invalid URL; expected https://HOST/PATH or nats://HOST:PORT/SUBJECT")
	}
	for option := range strings.SplitSeq(options, "&") {
		if err := r.option(option); options != "" && err != nil {
			return r, err
		}
	}
	if err := r.selection.applyList(); err != nil {
		return r, r.bad(err.Error())
	}
	switch r.url.Scheme {
	case "http", "https":
		if r.secret == "" || r.login != (stream.Login{}) {
			return r,
				r.bad("a webhook requires a signing secret and accepts no other credentials; append #secret=FILE to its URL")
		}
	case "nats", "tls":
		r.prefix, r.url.Path = strings.Trim(r.url.Path, "/"), ""
		if !subject.MatchString(r.prefix) || r.secret != "" {
			return r,
				r.bad("expected nats://HOST:PORT/SUBJECT without a secret, " +
					"where SUBJECT is a subject prefix of letters, digits, _, - and dots")
		}
	default:
		return r, r.bad("the URL scheme must be https, http, nats or tls")
	}
	return r, nil
}

var subject = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

func (r *Receiver) bad(why string) error {
	return fmt.Errorf("sink %s: %s", r.Name, why)
}

func (r *Receiver) option(text string) error {
	key, raw, _ := strings.Cut(text, "=")
	optional := key == "exclude-table"+ifExists || key == "exclude-column"+ifExists
	if optional {
		key = strings.TrimSuffix(key, ifExists)
	}
	value, err := url.PathUnescape(raw)
	one := map[string]*string{"secret": &r.secret, "credentials": &r.login.Credentials, "nkey": &r.login.Nkey,
		"ca": &r.login.CA}[key]
	tables := map[string]*[]string{"table": &r.selection.tables, "exclude-table": &r.selection.excluded,
		"accept-table": &r.selection.accepted}[key]
	// Find the dot before unescaping, so that a column name can contain a dot as %2E.
	dot := strings.LastIndexByte(raw, '.')
	switch _, bad := path.Match(value, ""); {
	case err != nil || value == "":
	case one != nil:
		*one = value
		return nil
	case tables != nil:
		*tables = append(*tables, changelog.Fold(value))
		if key == "exclude-table" && !optional {
			r.selection.required = append(r.selection.required, exclusion{table: changelog.Fold(value)})
		}
		return nil
	case key == "db" && bad == nil:
		r.databases = append(r.databases, value)
		return nil
	case (key == "exclude-column" || key == "column") && dot > 0 && dot < len(raw)-1:
		table, _ := url.PathUnescape(raw[:dot]) // cannot fail: raw was unescaped above
		column, _ := url.PathUnescape(raw[dot+1:])
		if key == "column" {
			r.selection.listed = append(r.selection.listed, columnKey(table, column))
			return nil
		}
		r.selection.columns = append(r.selection.columns, columnKey(table, column))
		if !optional {
			r.selection.required = append(r.selection.required, exclusion{changelog.Fold(table), changelog.Fold(column)})
		}
		return nil
	case key == "from" && value == changelog.Start:
		r.start = true
		return nil
	}
	return r.bad("invalid option after #; expected secret=FILE for a webhook, " +
		"credentials=FILE, nkey=FILE or ca=FILE for NATS, and db=NAME, table=NAME, column=TABLE.COLUMN, " +
		"exclude-table=NAME, exclude-column=TABLE.COLUMN, accept-table=NAME and from=start, separated by &")
}

// Subscription returns a text that is equal for two receivers if they get the same changes at the same address.
// It omits the credentials, which may differ between nodes, but the URL's path may be a secret too.
func (r *Receiver) Subscription() string {
	address := *r.url
	address.User = nil
	return fmt.Sprintf("%q %t", append([]string{r.Name, address.String(), r.prefix, r.selection.String(),
		strings.Join(sorted(r.databases), ",")}, sorted(r.selection.accepted)...), r.start)
}

// ParseReceivers parses all receivers of a node and rejects duplicate names.
func ParseReceivers(texts []string) (all []Receiver, err error) {
	var errs []error
	for _, text := range texts {
		r, err := ParseReceiver(text)
		if err == nil && slices.ContainsFunc(all, func(other Receiver) bool { return other.Name == r.Name }) {
			err = r.bad("duplicate sink name")
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		all = append(all, r)
	}
	return all, errors.Join(errs...)
}

// Check returns an error if the receiver's secret or credential files are currently unusable.
func (r *Receiver) Check() error {
	if r.prefix == "" {
		_, err := r.keys()
		return err
	}
	if err := r.login.Check(); err != nil {
		return r.bad(err.Error())
	}
	return nil
}

// secretPrefix is the prefix of every Standard Webhooks secret.
const secretPrefix = "whsec_"

// maxSecretFile is the maximum size in bytes of a file of secrets.
const maxSecretFile = 1 << 20

// keys returns a webhook's signing keys. It rereads the secret file on every call, so that secrets can be
// rotated without a restart.
func (r *Receiver) keys() (keys [][]byte, err error) {
	text, from := r.secret, "its secret"
	if !strings.HasPrefix(text, secretPrefix) {
		from = "each line of " + text
		if text, err = textfile.Read(text, maxSecretFile); err != nil {
			return nil, r.bad("read its secret: " + err.Error())
		}
	}
	for line := range strings.FieldsSeq(text) {
		encoded, ok := strings.CutPrefix(line, secretPrefix)
		key, err := base64.StdEncoding.DecodeString(encoded)
		if !ok || err != nil || len(key) < 24 || len(key) > 64 {
			keys = nil
			break
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil,
			r.bad(from + ` must be whsec_ and 24 to 64 bytes in base64; generate one with echo "whsec_$(openssl rand -base64 32)"`)
	}
	return keys, nil
}

// URL returns the receiver's address without the parts that may be secret.
func (r *Receiver) URL() string {
	if r.prefix != "" {
		return r.url.Scheme + "://" + r.url.Host + "/" + r.prefix
	}
	return r.url.Scheme + "://" + r.url.Host
}

// Wants reports whether the receiver subscribes to the changes of db.
func (r *Receiver) Wants(db string) bool {
	return len(r.databases) == 0 || walstream.NameFits(db, r.databases)
}

// Databases returns the name patterns of the databases that the receiver subscribes to. Empty means all.
func (r *Receiver) Databases() []string { return r.databases }
