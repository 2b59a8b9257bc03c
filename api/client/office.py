"""An alias of the module `api.client.admin`, under its original name. Both names are supported."""

from api.client.admin import *  # noqa: F403
