"""``python -m balancer.client``: the same program as ``failover-cluster call``."""

import sys

try:
    from balancer.client.command_line.main import main
except ModuleNotFoundError as error:
    from balancer.system.text.run_and_install_commands import how_to_get_dependencies

    fix = how_to_get_dependencies("-m balancer.client")
    sys.exit(f"balancer.client: error: {sys.executable} has no {error.name}: {fix}")
except KeyboardInterrupt:  # Ctrl-C while the modules are imported
    sys.exit(130)

sys.exit(main())
