// Finds the first match of a regular expression in each line. This runs in a worker, because a browser can need
// exponential time for an expression that the server runs in linear time.

onmessage = ({data: {pattern, lines}}) => {
  const regex = new RegExp(pattern, "iu");
  postMessage(lines.map((line) => regex.exec(line)).map((match) => match && [match.index, match[0].length]));
};
