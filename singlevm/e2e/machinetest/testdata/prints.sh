# prints TEXT COMMAND: the command prints the text, at the latest after ten minutes.
prints() {
  local said="" end=$((SECONDS + 600))
  until said=$(eval "$2" 2>&1); [[ $said == *"$1"* ]]; do
    if [ "$SECONDS" -ge "$end" ]; then
      printf '%s\nit does not print: %s\n' "$said" "$1"
      return 1
    fi
    sleep 0.2
  done
  printf '%s\n' "$said"
}
