#!/bin/sh
exec ntfy serve
