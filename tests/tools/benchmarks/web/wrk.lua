-- Arguments: the method, and a body or "numbered". Print the figures as JSON.

function init(args)
   wrk.method = args[1]
   if args[2] == "numbered" then
      local number = 0
      request = function()
         number = number + 1
         return wrk.format(nil, wrk.path .. "?" .. number, nil, wrk.method == "POST" and tostring(number) or nil)
      end
   else
      wrk.body = args[2]
   end
end

function done(summary, latency)
   local errors = summary.errors
   local unanswered = errors.connect + errors.read + errors.write + errors.timeout
   io.write(string.format(
      '\n{"answers": %d, "seconds": %f, "errors": %d, "unanswered": %d, "p99_ms": %f}\n',
      summary.requests, summary.duration / 1e6, errors.status, unanswered,
      latency:percentile(99) / 1e3))
end
