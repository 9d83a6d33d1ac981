package main

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// Each host has its own network namespace, so all hosts use the same addresses.
const (
	proxyAddress       = "127.0.0.1:8080"
	applicationAddress = "127.0.0.1:3000"
)

// onWriterHeader marks the response to a read of a row that this host's application wrote last.
const onWriterHeader = "On-Writer"

// serverHeader names the host whose application responded.
const serverHeader = "Served-By"

// application is a web application that performs the operation in a request's query on its host's database.
type application struct {
	host, path string
	extension  string         // path of lsnode.so; if set, statements run through lsnode_exec()
	idle       chan *app.Conn // open connections
}

// serveApplication serves plain SQLite at /plain, lsnode_exec() at /exec and the wrapped Go driver at /driver, until
// the process is killed.
func serveApplication(host, path, extension, nodeAddress string) error {
	listener, err := net.Listen("tcp", applicationAddress)
	if err != nil {
		return err
	}
	fmt.Println("{}") // app.Launcher waits for a first report
	mux := http.NewServeMux()
	mux.Handle("/plain", &application{host, path, "", make(chan *app.Conn, 16)})
	mux.Handle("/exec", &application{host, path, extension, make(chan *app.Conn, 16)})
	if err := handleDriver(mux, host, path, nodeAddress); err != nil {
		return err
	}
	return http.Serve(listener, mux)
}

func requestedOp(r *http.Request) *model.Op {
	return &model.Op{Kind: model.Kind(r.FormValue("kind")), Key: r.FormValue("key"), Value: r.FormValue("value"), Old: r.FormValue("old")}
}

func (a *application) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o := requestedOp(r)
	if err := a.perform(o); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set(serverHeader, a.host)
	if o.OnWriter {
		w.Header().Set(onWriterHeader, "true")
	}
	fmt.Fprint(w, o.Result)
}

// perform runs an operation on an idle connection, or on a new one. A connection that has read from a replica stays
// read-only after a promotion, so a rejected write is repeated on a new connection.
func (a *application) perform(o *model.Op) error {
	select {
	case conn := <-a.idle:
		if err := a.release(conn, a.query(conn, o)); !app.IsReadonly(err) {
			return err
		}
	default:
	}
	conn, err := openDatabase(a.path)
	if err == nil && a.extension != "" {
		err = conn.Load(a.extension)
	}
	if err == nil {
		err = a.query(conn, o)
	}
	return a.release(conn, err)
}

// release keeps a connection for reuse, unless its use has failed with err, which it returns.
func (a *application) release(conn *app.Conn, err error) error {
	if err == nil {
		select {
		case a.idle <- conn:
			return nil
		default:
		}
	}
	return errors.Join(err, conn.Close())
}

func (a *application) query(conn *app.Conn, o *model.Op) error {
	text, args := statement(o, a.host)
	if a.extension != "" {
		text, args = "SELECT lsnode_exec(?"+strings.Repeat(", ?", len(args))+")", append([]any{text}, args...)
	}
	rows, err := conn.Query(text, args...)
	if err != nil {
		return err
	}
	var result, writer sql.NullString
	columns := []any{&result}
	if o.Kind == model.Read {
		columns = append(columns, &writer)
	}
	for rows.Next() { // a statement with RETURNING commits only after its last row
		err = rows.Scan(columns...)
	}
	o.Result, o.OnWriter = result.String, writer.String == a.host
	return errors.Join(err, rows.Err(), rows.Close())
}
