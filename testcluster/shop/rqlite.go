package main

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
)

// rqliteStore is a store on rqlite's HTTP API. Each query and each transaction is one request, on a persistent connection.
// Queries have rqlite's default consistency, for which the leader contacts no other node.
type rqliteStore struct {
	url    string
	client *http.Client
}

func newRqliteStore(url string) rqliteStore {
	return rqliteStore{url, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: serverConnections, DisableCompression: true}}}
}

func (s rqliteStore) query(q statement) ([][]any, error) { return s.post("/db/query", q) }

func (s rqliteStore) commit(all ...statement) error {
	_, err := s.post("/db/execute?transaction", all...)
	return err
}

// post sends statements, and returns the rows of the first.
func (s rqliteStore) post(path string, all ...statement) ([][]any, error) {
	request := make([][]any, len(all))
	for i, one := range all {
		request[i] = append([]any{one.text}, one.args...)
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Post(s.url+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return nil, err
	}
	var reply struct {
		Results []struct {
			Values [][]any `json:"values"`
			Error  string  `json:"error"`
		} `json:"results"`
	}
	// rqlite reports an SQL error with status 200, as the last result of a transaction.
	complete := json.Unmarshal(body, &reply) == nil && len(reply.Results) == len(all)
	if !complete || reply.Results[len(all)-1].Error != "" {
		return nil, fmt.Errorf("unexpected response from rqlite: %s: %.300s", resp.Status, body)
	}
	return reply.Results[0].Values, nil
}
